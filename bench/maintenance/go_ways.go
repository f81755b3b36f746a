// This file reads in the ways that the two JetStream APIs of nats.go offer.
package main

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	currentWays = "consume iterate fetch next no-wait pinned push queue flow ordered ordered-iterate ordered-fetch watch"
	legacyWays  = "fetch next batch push push-sync push-channel queue flow ordered-push watch"
	pollRest    = 250 * time.Millisecond
)

// A step is the body of an application's loop. Ways with a callback have none.
type step func() error

func inProcess(open func(task, *nats.Conn) step) func(task) {
	return func(t task) {
		nc := must(nats.Connect(t.url, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { t.failed(err) })))
		go func() { <-t.round.verified; nc.Close() }()
		go func() {
			for next := open(t, nc); next != nil && !nc.IsClosed(); {
				if err := next(); err != nil && !errors.Is(err, nats.ErrTimeout) && !nc.IsClosed() {
					t.failed(err)
					time.Sleep(pollRest)
				}
			}
		}()
	}
}

func oneByOne[M any](next func() (M, error), handle func(M)) step {
	return func() error {
		m, err := next()
		if err == nil {
			handle(m)
		}
		return err
	}
}

func inBatches[M any, B interface {
	Messages() <-chan M
	Error() error
}](fetch func() (B, error), handle func(M)) step {
	return func() error {
		batch, err := fetch()
		if err != nil {
			return err
		}
		for m := range batch.Messages() {
			handle(m)
		}
		return batch.Error()
	}
}

func watchUpdates[E interface {
	Revision() uint64
	Value() []byte
}](t task, updates <-chan E) {
	for entry := range updates {
		if any(entry) != nil {
			t.got(entry.Revision(), entry.Value())
		}
	}
}

func openCurrent(t task, nc *nats.Conn) step {
	js := must(jetstream.New(nc))
	show := func(m jetstream.Msg) { t.got(sequenceOf(m), m.Data()) }
	handle := func(m jetstream.Msg) { show(m); m.Ack() }
	var consumer jetstream.Consumer
	switch t.way {
	case "watch":
		watchUpdates(t, must(openBucket(js, "STATE").Watch(ctx, t.filter)).Updates())
		return nil
	case "push", "queue", "flow":
		must(must(js.PushConsumer(ctx, "JOBS", t.name)).Consume(handle))
		return nil
	case "ordered", "ordered-iterate", "ordered-fetch":
		consumer, handle = must(js.OrderedConsumer(ctx, "JOBS", jetstream.OrderedConsumerConfig{FilterSubjects: []string{t.filter}})), show
	default:
		consumer = must(js.Consumer(ctx, "JOBS", t.name))
	}
	switch t.way {
	case "consume", "ordered":
		must(consumer.Consume(handle))
	case "pinned":
		must(consumer.Consume(handle, jetstream.PullPriorityGroup(workers)))
	case "iterate", "ordered-iterate":
		messages := must(consumer.Messages())
		return oneByOne(func() (jetstream.Msg, error) { return messages.Next() }, handle)
	case "next":
		return oneByOne(func() (jetstream.Msg, error) { return consumer.Next() }, handle)
	case "fetch", "ordered-fetch":
		return inBatches(func() (jetstream.MessageBatch, error) { return consumer.Fetch(10) }, handle)
	case "no-wait":
		return inBatches(func() (jetstream.MessageBatch, error) { time.Sleep(pollRest); return consumer.FetchNoWait(10) }, handle)
	}
	return nil
}

func openLegacy(t task, nc *nats.Conn) step {
	js, bind := must(nc.JetStream()), nats.Bind("JOBS", t.name)
	show := func(m *nats.Msg) { t.got(must(m.Metadata()).Sequence.Stream, m.Data) } // The library acknowledges after a callback.
	handle := func(m *nats.Msg) { show(m); m.Ack() }
	switch t.way {
	case "fetch", "next":
		sub, size := must(js.PullSubscribe(t.filter, t.name, bind)), map[string]int{"fetch": 10, "next": 1}[t.way]
		return func() error {
			batch, err := sub.Fetch(size)
			for _, m := range batch {
				handle(m)
			}
			return err
		}
	case "batch":
		sub := must(js.PullSubscribe(t.filter, t.name, bind))
		return inBatches(func() (nats.MessageBatch, error) { return sub.FetchBatch(10) }, handle)
	case "push", "flow":
		must(js.Subscribe(t.filter, show, bind))
	case "queue":
		must(js.QueueSubscribe(t.filter, workers, show, bind))
	case "push-sync":
		sub := must(js.SubscribeSync(t.filter, bind))
		return oneByOne(func() (*nats.Msg, error) { return sub.NextMsg(5 * time.Second) }, handle)
	case "push-channel":
		messages := make(chan *nats.Msg, 1024)
		must(js.ChanSubscribe(t.filter, messages, bind))
		return func() error { handle(<-messages); return nil }
	case "ordered-push":
		must(js.Subscribe(t.filter, show, nats.OrderedConsumer()))
	case "watch":
		watchUpdates(t, must(must(js.KeyValue("STATE")).Watch(t.filter)).Updates())
	}
	return nil
}
