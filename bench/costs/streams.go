// This file defines the rows that publish and consume, and the setup that all JetStream rows share.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type config = jetstream.StreamConfig
type consumer = jetstream.ConsumerConfig

// addJetStream adds a row for one server and one for three replicas, with so many steps each; 0
// leaves one out.
func addJetStream(name string, r1, r3, size, concurrency int, prepare func(*rig) step) {
	more := ""
	if words := strings.Split(name, "-"); words[0] == "encrypted" {
		more = "key: secret, cipher: " + words[1]
	}
	for i, steps := range []int{r1, r3} {
		if steps > 0 {
			add(fmt.Sprintf("%s-r%d", name, 1+2*i), steps, size, concurrency, func(r *rig) step { r.startJetStream(1+2*i, more); return prepare(r) })
		}
	}
}

func (r *rig) create(name string, c config) jetstream.Stream {
	c.Name, c.Replicas = name, len(r.servers)
	if c.Mirror == nil {
		c.Subjects = []string{name + ".>"}
	}
	return must(r.js.CreateStream(ctx, c))
}

// place gives a replicated stream the leader that has this role.
func (r *rig) place(name string, leader role) (s jetstream.Stream) {
	wanted := r.serverWith(leader).Name
	until("the stream's leader", func() bool {
		// nats-server does not respond during an election.
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var err error
		if s, err = r.js.Stream(short, name); err != nil {
			return false
		}
		if len(r.servers) == 1 || s.CachedInfo().Cluster.Leader == wanted {
			return true
		}
		r.nc.RequestWithContext(short, "$JS.API.STREAM.LEADER.STEPDOWN."+name, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, wanted))
		time.Sleep(500 * time.Millisecond) // The new leader's subscriptions must reach the client's server.
		return false
	})
	return s
}

// stream creates "s" with so many messages, on 1,000 subjects of the form s.0-99.0-9.
func (r *rig) stream(c config, messages int) jetstream.Stream {
	r.create("s", c)
	s := r.place("s", streamLeader)
	r.fill(messages, 256, subject)
	return s
}

func subject(i int) string { return fmt.Sprintf("s.%d.%d", i%100, i/100%10) }
func (r *rig) fill(count, size int, subject func(int) string) {
	var open []jetstream.PubAckFuture
	for i := range count {
		if open = append(open, must(r.js.PublishAsync(subject(i), body(i, size)))); len(open) == 500 || i == count-1 {
			for _, ack := range open {
				receive(ack.Ok())
			}
			open = nil
		}
	}
}

func (r *rig) bucket(c jetstream.KeyValueConfig, puts, keys int) jetstream.KeyValue {
	c.Bucket, c.Replicas = "b", len(r.servers)
	must(r.js.CreateKeyValue(ctx, c))
	r.place("KV_b", streamLeader)
	r.fill(puts, 256, func(i int) string { return fmt.Sprintf("$KV.b.k.%d", i%keys) })
	time.Sleep(100 * time.Millisecond) // Followers serve reads too.
	return must(r.js.KeyValue(ctx, "b"))
}

// manyStreams creates streams with a consumer and a message each.
func (r *rig) manyStreams(count int) {
	inParallel(count, 8, func(i int) {
		must(r.create(fmt.Sprintf("m%d", i), config{}).CreateConsumer(ctx, consumer{Durable: "c"}))
		must(r.js.Publish(ctx, fmt.Sprintf("m%d.x", i), body(i, 256)))
	})
}

func count[T any](from <-chan T) (n int) {
	for range from {
		n++
	}
	return
}

// work starts a worker that acknowledges each message and then reports it.
func work(s jetstream.Stream, c consumer, done chan bool) chan bool {
	must(must(s.CreateConsumer(ctx, c)).Consume(func(m jetstream.Msg) { done <- m.Ack() == nil }, jetstream.PullExpiry(5*time.Second)))
	return done
}

func await(done chan bool, count int) {
	for range count {
		expect(receive(done), true)
	}
}

func job(r *rig) step {
	done := work(r.stream(config{Retention: jetstream.WorkQueuePolicy}, 0), consumer{Durable: "c"}, make(chan bool, 99))
	return func(i int) { must(r.js.Publish(ctx, subject(i), body(i, 256))); await(done, 1) }
}

func publish(c config, header func(int) nats.Header) func(*rig) step {
	return func(r *rig) step {
		r.stream(c, 0)
		return func(i int) {
			m := &nats.Msg{Subject: subject(i), Header: header(i)}
			if !c.AllowMsgCounter {
				m.Data = body(i, 256)
			}
			expect(must(r.js.PublishMsg(ctx, m)).Duplicate, false)
		}
	}
}

// flow publishes bursts of 100 messages to "s", and waits until they have been read from it, or
// from its copy.
func flow(c config, size, readers int, copy *config) func(*rig) step {
	return func(r *rig) step {
		s, done := r.stream(c, 0), make(chan bool, 100*readers)
		if copy != nil {
			r.create("copy", *copy)
			s = r.place("copy", metaLeader)
		}
		for k := range readers {
			work(s, consumer{Durable: fmt.Sprintf("c%d", k)}, done)
		}
		return func(int) { r.fill(100, size, subject); await(done, 100*readers) }
	}
}

func fetch(then func(jetstream.Consumer, jetstream.Msg) jetstream.Msg) func(*rig) step {
	return func(r *rig) step {
		c := must(r.stream(config{}, r.total).CreateConsumer(ctx, consumer{Durable: "c", MaxAckPending: 1}))
		return func(i int) {
			m := then(c, must(c.Next()))
			expect(must(m.Metadata()).Sequence.Stream, uint64(i+1))
			check(m.Ack())
		}
	}
}

// chunks counts and acknowledges what arrives at an inbox before the first empty message.
func (r *rig) chunks(request func(inbox string)) (messages, bytes int) {
	got := make(chan *nats.Msg, 1024)
	sub := must(r.nc.ChanSubscribe(nats.NewInbox(), got))
	defer sub.Unsubscribe()
	request(sub.Subject)
	for m := receive(got); len(m.Data) > 0; m = receive(got) {
		messages, bytes = messages+1, bytes+len(m.Data)
		m.Respond(nil)
	}
	return
}

func streamRows() {
	adminRows()
	none := func(int) nats.Header { return nil }
	addJetStream("publish", 1000, 600, 1, 8, publish(config{}, none))
	addJetStream("publish-memory", 1500, 0, 1, 8, publish(config{Storage: jetstream.MemoryStorage}, none))
	addJetStream("publish-full", 1000, 0, 1, 8, publish(config{MaxMsgs: 500}, none))
	addJetStream("dedup", 1000, 600, 1, 8, publish(config{}, func(i int) nats.Header { return nats.Header{"Nats-Msg-Id": {fmt.Sprintf("order-%d", i)}} }))
	addJetStream("rollup", 1000, 500, 1, 8, publish(config{AllowRollup: true}, func(int) nats.Header { return nats.Header{"Nats-Rollup": {"sub"}} }))
	addJetStream("counter", 1000, 500, 1, 8, publish(config{AllowMsgCounter: true}, func(int) nats.Header { return nats.Header{"Nats-Incr": {"+1"}} }))
	addJetStream("atomic", 150, 80, 10, 4, func(r *rig) step {
		r.stream(config{AllowAtomicPublish: true}, 0)
		return func(i int) {
			part := func(k int) *nats.Msg {
				return &nats.Msg{Subject: subject(i + k), Data: body(i, 256), Header: nats.Header{"Nats-Batch-Id": {fmt.Sprintf("b%d", i)}, "Nats-Batch-Sequence": {fmt.Sprintf("%d", k)}}}
			}
			for k := 1; k < 10; k++ {
				check(r.nc.PublishMsg(part(k)))
			}
			last, ack := part(10), struct{ Count int }{}
			last.Header.Set("Nats-Batch-Commit", "1")
			check(json.Unmarshal(must(r.nc.RequestMsg(last, 20*time.Second)).Data, &ack))
			expect(ack.Count, 10)
		}
	})
	addJetStream("job", 800, 400, 1, 8, job)
	addJetStream("compressed", 20, 0, 100, 1, flow(config{Compression: jetstream.S2Compression}, 4096, 1, nil))
	addJetStream("encrypted-chacha", 30, 0, 100, 1, flow(config{}, 1024, 1, nil))
	addJetStream("encrypted-aes", 30, 0, 100, 1, flow(config{}, 1024, 1, nil))
	addJetStream("mirror", 30, 0, 100, 1, flow(config{}, 256, 1, &config{Mirror: &jetstream.StreamSource{Name: "s"}}))
	addJetStream("source", 30, 15, 100, 1, flow(config{}, 256, 1, &config{Sources: []*jetstream.StreamSource{{Name: "s"}}}))
	addJetStream("interest-30", 3, 2, 100, 1, flow(config{Retention: jetstream.InterestPolicy}, 256, 30, nil))
	addJetStream("fetch-1", 400, 150, 1, 1, fetch(func(_ jetstream.Consumer, m jetstream.Msg) jetstream.Msg { return m }))
	addJetStream("nak", 150, 60, 1, 1, fetch(func(c jetstream.Consumer, m jetstream.Msg) jetstream.Msg {
		check(m.Nak())
		return must(c.Next())
	}))
	addJetStream("in-progress", 300, 0, 1, 1, fetch(func(_ jetstream.Consumer, m jetstream.Msg) jetstream.Msg { check(m.InProgress()); return m }))
	addJetStream("fetch-empty", 500, 300, 1, 1, func(r *rig) step {
		c := must(r.stream(config{}, 0).CreateConsumer(ctx, consumer{Durable: "c"}))
		return func(int) { b := must(c.FetchNoWait(10)); expect(count(b.Messages()), 0); check(b.Error()) }
	})
	addJetStream("push", 40, 20, 100, 1, func(r *rig) step {
		done := make(chan bool, 100)
		c := must(r.stream(config{}, 0).CreatePushConsumer(ctx, consumer{Durable: "c", DeliverSubject: "out"}))
		must(c.Consume(func(m jetstream.Msg) { done <- m.Ack() == nil }))
		return func(int) { r.fill(100, 256, subject); await(done, 100) }
	})
	replay := func(size int, filters ...string) func(*rig) step {
		return func(r *rig) step {
			s := r.stream(config{}, 20000)
			return func(int) {
				done := make(chan bool, size)
				c := must(s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{FilterSubjects: filters}))
				defer must(c.Consume(func(m jetstream.Msg) { done <- len(m.Data()) == 256 })).Stop()
				await(done, size)
			}
		}
	}
	addJetStream("ordered", 1, 0, 20000, 1, replay(20000))
	addJetStream("ordered-one-subject", 60, 30, 1, 1, replay(20, "s.7.7"))
	addJetStream("multi-filter", 10, 0, 620, 1, replay(620, "s.1.*", "s.20.*", "s.30.>", "s.77.7"))
	readRows()
	payloadRows()
}
