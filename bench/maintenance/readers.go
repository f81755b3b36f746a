// This file defines the workers, ordered consumers and watches, and the feeds that they read.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// ackWait is above every limit for a pause, and below the default of 30 s only to keep a round
// short.
const ackWait = 6 * time.Second

// A feed gives readers something to read. It never waits for an acknowledgement, so a reader's
// pauses are the cluster's doing. Each message has a subject of its own, so none is overwritten,
// and holds the time of its sending.
type feed struct {
	prefix  string
	header  nats.Header
	isRead  bool
	stored  sync.Map // The acknowledged sequences.
	isEnded atomic.Bool
}

func (f *feed) run(r *round) {
	if !f.isRead {
		return
	}
	nc, inbox := r.operator.js.Conn(), nats.NewInbox()
	must(nc.Subscribe(inbox+".*", func(m *nats.Msg) {
		var ack jetstream.PubAck
		if json.Unmarshal(m.Data, &ack) == nil && ack.Sequence > 0 {
			f.stored.Store(ack.Sequence, true)
		}
	}))
	r.pace(flowing, func(n int) {
		if n == 1 {
			<-r.started // One message shows that a reader works. More would become a backlog for those that start last.
		}
		now := encode(int(time.Now().UnixMicro()))
		check(nc.PublishMsg(&nats.Msg{Subject: fmt.Sprint(f.prefix, n), Reply: fmt.Sprint(inbox, ".", n), Header: f.header, Data: now}))
	})
	time.Sleep(often) // For the last acknowledgements.
	f.isEnded.Store(true)
}

// A reader pauses while nothing new arrives, and for as long as any one message is late.
type reader struct {
	*client
	feed *feed
	seen sync.Map
	last atomic.Uint64
}

func newReader(c *client, f *feed) *reader {
	f.isRead = true
	return &reader{client: c, feed: f}
}

func (r *reader) receive(sequence uint64, data []byte) (isNew bool) {
	if _, isRepeated := r.seen.Swap(sequence, true); isRepeated {
		return false
	}
	r.done(time.UnixMicro(int64(decode(data))), nil)
	r.await()
	return true
}

func (r *reader) receiveInOrder(sequence uint64, data []byte) {
	if !r.receive(sequence, data) {
		r.wrong("repeated")
	} else if r.last.Swap(sequence) > sequence {
		r.wrong("out of order")
	}
}

// receiveJob is for workers that acknowledge each job without waiting for a confirmation.
func (r *reader) receiveJob(sequence uint64, data []byte) {
	switch {
	case r.receive(sequence, data):
	case r.isCutOff: // No server can save an acknowledgement that was written to a dead one.
		r.done(time.Now(), errors.New(redelivered))
	default:
		r.wrong(redelivered)
	}
}

// missing counts the stored messages that have not arrived, before and after the newest one that
// has.
func (r *reader) missing() (skipped, unread int) {
	var newest uint64
	for sequence := range r.seen.Range {
		newest = max(newest, sequence.(uint64))
	}
	for sequence := range r.feed.stored.Range {
		if sequence.(uint64) > newest {
			unread++
		} else if _, ok := r.seen.Load(sequence); !ok {
			skipped++
		}
	}
	return skipped, unread
}

// readToEnd returns when the feed has ended, and counts what has not arrived some time later.
func (r *reader) readToEnd() {
	r.await()
	within(time.Hour, r.feed.isEnded.Load)
	var skipped, unread int
	within(max(*patience, 2*ackWait), func() bool {
		skipped, unread = r.missing()
		return skipped+unread == 0 || unread > 0 && r.isStalled()
	})
	for range skipped {
		r.wrong("missed")
	}
	if unread > 0 || r.longestPause() > *patience {
		r.wrong(stalled)
	}
}

func sequenceOf(m jetstream.Msg) uint64 { return must(m.Metadata()).Sequence.Stream }

// createConsumer gives each worker its own durable consumer, so that the others do not hide its
// pauses.
func createConsumer(c *client, source *feed, config jetstream.ConsumerConfig) jetstream.Consumer {
	c.round.durables = append(c.round.durables, "JOBS."+c.name)
	config.Durable, config.FilterSubject, config.AckWait = c.name, source.prefix+"*", ackWait
	return insist("creating a consumer", func() (jetstream.Consumer, error) { return c.js.CreateConsumer(ctx, "JOBS", config) })
}

func createDurable(c *client) jetstream.Consumer {
	return createConsumer(c, c.round.jobs, jetstream.ConsumerConfig{})
}

// awaitRedeliveries gives the jobs whose acknowledgement was lost the time to come again.
func awaitRedeliveries(c *client) {
	js := must(c.round.operator.js.Conn().JetStream()) // The legacy API has one call for pull and push consumers.
	within(2*ackWait, func() bool {
		info, err := js.ConsumerInfo("JOBS", c.name)
		return c.isStalled() || err == nil && info.NumAckPending == 0
	})
}

// consume acknowledges without waiting for a confirmation, as most workers do.
func consume(c *client) func() {
	r, consumer := newReader(c, c.round.jobs), createDurable(c)
	return func() {
		defer must(consumer.Consume(func(m jetstream.Msg) {
			r.receiveJob(sequenceOf(m), m.Data())
			m.Ack()
		})).Stop()
		r.readToEnd()
		awaitRedeliveries(c)
	}
}

// fetch takes ten jobs at a time, and has each acknowledgement confirmed.
func fetch(c *client) func() {
	r, consumer := newReader(c, c.round.jobs), createDurable(c)
	var confirmed sync.Map // When the acknowledgement of each sequence was confirmed.
	var isStopped atomic.Bool
	acknowledge := func(m jetstream.Msg) {
		began := time.Now()
		if err := m.DoubleAck(ctx); err == nil {
			confirmed.LoadOrStore(sequenceOf(m), time.Now())
		} else if !isStopped.Load() {
			c.done(began, fmt.Errorf("ack: %w", err))
		}
	}
	workOnBatch := func() error {
		asked := time.Now()
		batch, err := consumer.Fetch(10)
		if err != nil {
			return err
		}
		for m := range batch.Messages() {
			r.receive(sequenceOf(m), m.Data())
			if at, ok := confirmed.Load(sequenceOf(m)); ok && at.(time.Time).Before(asked) {
				c.wrong("redelivered after confirmed ack")
			}
			go acknowledge(m)
		}
		return batch.Error()
	}
	return func() {
		defer isStopped.Store(true)
		go func() {
			for !isStopped.Load() {
				if err := workOnBatch(); err != nil && !isStopped.Load() {
					c.done(time.Now(), err)
					time.Sleep(often)
				}
			}
		}()
		r.readToEnd()
		awaitRedeliveries(c)
	}
}

func ordered(c *client) func() {
	r := newReader(c, c.round.jobs)
	return func() {
		consumer := insist("creating an ordered consumer", func() (jetstream.Consumer, error) {
			return c.js.OrderedConsumer(ctx, "JOBS", jetstream.OrderedConsumerConfig{FilterSubjects: []string{r.feed.prefix + "*"}})
		})
		defer must(consumer.Consume(func(m jetstream.Msg) { r.receiveInOrder(sequenceOf(m), m.Data()) })).Stop()
		r.readToEnd()
	}
}

func watch(c *client) func() {
	r, bucket := newReader(c, c.round.updates), openBucket(c.js, "STATE")
	return func() {
		watcher := insist("opening a watch", func() (jetstream.KeyWatcher, error) {
			return bucket.Watch(ctx, strings.TrimPrefix(r.feed.prefix, "$KV.STATE.")+"*")
		})
		defer watcher.Stop()
		go func() {
			for entry := range watcher.Updates() {
				if entry != nil {
					r.receiveInOrder(entry.Revision(), entry.Value())
				}
			}
			if !r.feed.isEnded.Load() {
				c.done(time.Now(), errors.New("watch closed"))
			}
		}()
		r.readToEnd()
	}
}
