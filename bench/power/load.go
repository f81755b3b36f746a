// Publishes, updates keys and works on jobs, and records what the servers have acknowledged.

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const unreplicatedStream = "L4"

var (
	streams = flag.Int("streams", 5, "streams with a publisher each; in a cluster, the fifth has one replica")
	only    = flag.Bool("only-streams", false, "no bucket and no workers")
	largest = flag.Int("bytes", 3000, "the largest ordinary message; one in 200 is up to 40 times as large")
	memory  = flag.Bool("memory", false, "the replicated streams have memory storage")
	toggle  = flag.Bool("switch", false, "turn write caching on before the load, and off just before each cut")
	allow   = flag.Duration("allow", 0, "what was acknowledged this shortly before a cut may be lost")

	safeBefore time.Time
	ids        atomic.Uint64
	configs    []*nats.StreamConfig
	logs       []*ledger
	queues     []*ledger
	keys       [][]record // the versions of each key since the last check
)

// A record is an acknowledged message. A ledger has those of a stream by sequence, and the
// confirmed acknowledgements by id.
type record struct {
	id, sequence uint64
	at           time.Time
}
type ledger struct {
	sync.Mutex
	name            string
	stored          map[uint64]record
	sent, confirmed map[uint64]time.Time
	first, checked  uint64
}

// body repeats the id, to a length that also follows from the id.
func body(id uint64) []byte {
	words := 1 + int(id*2654435761>>8)%(*largest/8)
	if id%200 == 0 {
		words = min(40*words, 100_000)
	}
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, id), words)
}

func idOf(data []byte) uint64 {
	if len(data) < 8 || !bytes.Equal(data, body(binary.BigEndian.Uint64(data))) {
		violation("corrupt", "%.24x", data)
		return 0
	}
	return binary.BigEndian.Uint64(data)
}

func excused(at time.Time) bool { return *allow > 0 && at.After(safeBefore) }

func lost(kind string, at time.Time, format string, values ...any) {
	if !excused(at) {
		violation(kind, format, values...)
		return
	}
	count("allowed-"+kind, 1)
}

func connect() (c *nats.Conn, js nats.JetStreamContext) {
	retry(func() (err error) {
		c, err = nats.Connect(nodes[rand.Intn(*size)].Address, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		return
	})
	js, _ = c.JetStream()
	return
}

// acknowledged returns the sequence of a PubAck, or 0.
func acknowledged(m *nats.Msg, err error) uint64 {
	var ack struct{ Seq uint64 }
	if err == nil && !bytes.Contains(m.Data, []byte(`"error"`)) {
		json.Unmarshal(m.Data, &ack)
	}
	return ack.Seq
}

func createAssets() {
	c, js := connect()
	defer c.Close()
	add := func(s nats.StreamConfig) *ledger {
		s.Subjects = []string{s.Name + ".*"}
		if s.Name != unreplicatedStream {
			s.Replicas = *size
			if *memory {
				s.Storage = nats.MemoryStorage
			}
			configs = append(configs, &s)
		}
		retry(func() error { _, err := js.AddStream(&s); return err })
		return &ledger{name: s.Name, stored: map[uint64]record{}, sent: map[uint64]time.Time{}, confirmed: map[uint64]time.Time{}}
	}
	for i := range *streams {
		logs = append(logs, add(nats.StreamConfig{Name: fmt.Sprint("L", i)}))
	}
	if *only {
		return
	}
	add(nats.StreamConfig{Name: "KV", MaxMsgsPerSubject: 1, Discard: nats.DiscardNew})
	for range 60 {
		keys = append(keys, []record{{}})
	}
	for _, retention := range []nats.RetentionPolicy{nats.WorkQueuePolicy, nats.LimitsPolicy} {
		q := add(nats.StreamConfig{Name: retention.String(), Retention: retention})
		queues = append(queues, q)
		retry(func() error {
			_, err := js.AddConsumer(q.name, &nats.ConsumerConfig{Durable: "w", AckPolicy: nats.AckExplicitPolicy, AckWait: time.Second})
			return err
		})
	}
}

func setCaching(value string) {
	if *toggle {
		c, js := connect()
		defer c.Close()
		for _, i := range rand.Perm(len(configs)) {
			configs[i].Metadata = map[string]string{"midge.write_caching": value}
			retry(func() error { _, err := js.UpdateStream(configs[i]); return err })
		}
	}
}

// publish keeps a window of messages in flight, until one gets no response. It never repeats a
// message.
func (l *ledger) publish(c *nats.Conn, window int) {
	inbox := nats.NewInbox() + "."
	sub, err := c.SubscribeSync(inbox + "*")
	defer sub.Unsubscribe()
	for open := 0; err == nil; open-- {
		for ; open < window; open++ {
			id := ids.Add(1)
			c.PublishRequest(l.name+".x", fmt.Sprint(inbox, id), body(id))
			time.Sleep(500 * time.Microsecond)
		}
		var m *nats.Msg
		m, err = sub.NextMsg(2 * time.Second)
		if sequence := acknowledged(m, err); sequence > 0 {
			id, _ := strconv.ParseUint(strings.TrimPrefix(m.Subject, inbox), 10, 64)
			if old, ok := l.stored[sequence]; ok && old.id != id {
				violation("sequence-reused", "%s %d", l.name, sequence)
			}
			l.stored[sequence] = record{id, sequence, time.Now()}
			count("publishes", 1)
		}
	}
}

// work takes one batch of jobs, and acknowledges them with confirmation.
func (l *ledger) work(c *nats.Conn, batch int) {
	inbox, asked := nats.NewInbox(), time.Now()
	sub, _ := c.SubscribeSync(inbox)
	defer sub.Unsubscribe()
	c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+l.name+".w", inbox, fmt.Appendf(nil, `{"batch":%d,"expires":100000000}`, batch))
	var acks sync.WaitGroup
	defer acks.Wait()
	for range batch {
		m, err := sub.NextMsg(time.Second)
		if err != nil || m.Reply == "" {
			return
		}
		id := idOf(m.Data)
		l.Lock()
		if at, ok := l.confirmed[id]; ok && at.Before(asked) {
			lost("lost-ack", at, "%s came again", m.Reply)
		}
		l.sent[id] = asked
		l.Unlock()
		acks.Go(func() {
			if r, err := c.Request(m.Reply, nil, 2*time.Second); err == nil && len(r.Data) == 0 && len(r.Header) == 0 {
				l.Lock()
				l.confirmed[id] = time.Now()
				l.Unlock()
				count("confirmed-acks", 1)
			}
		})
	}
}

// update changes a key by compare-and-set.
func update(c *nats.Conn, key int) {
	id, expected := ids.Add(1), keys[key][len(keys[key])-1].sequence
	m := &nats.Msg{Subject: fmt.Sprint("KV.", key), Data: body(id), Header: nats.Header{nats.ExpectedLastSubjSeqHdr: {fmt.Sprint(expected)}}}
	if sequence := acknowledged(c.RequestMsg(m, 2*time.Second)); sequence > 0 {
		keys[key] = append(keys[key], record{id, sequence, time.Now()})
		count("updates", 1)
	}
}

func startLoad() (stop func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	repeat := func(step func(*nats.Conn)) {
		c, _ := connect()
		context.AfterFunc(ctx, c.Close)
		running.Go(func() {
			for ; !c.IsClosed(); time.Sleep(time.Millisecond) {
				step(c)
			}
		})
	}
	for i, l := range logs {
		repeat(func(c *nats.Conn) { l.publish(c, []int{32, 1, 8}[i%3]) })
	}
	for _, q := range queues {
		repeat(func(c *nats.Conn) { q.publish(c, 3) })
		repeat(func(c *nats.Conn) { q.work(c, 8) })
	}
	for i := 0; i < len(keys); i += 20 {
		repeat(func(c *nats.Conn) { update(c, i+rand.Intn(20)) })
	}
	return func() { cancel(); running.Wait() }
}
