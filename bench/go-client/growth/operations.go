// The shapes in which one request or one moment concerns a whole stream.
package main

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// operations inspects, trims and deletes a stream of events. One subject has messages only at both
// ends of the stream.
func operations(size int) {
	const history = 400
	stream := createStream(jetstream.StreamConfig{Name: "orders", MaxMsgsPerSubject: history, AllowRollup: true})
	js, config := connect(), stream.CachedInfo().Config
	status := func(int) *nats.Msg { return message("orders.status") }
	publish(2, status)
	publish(size, func(i int) *nats.Msg { return message(eventSubject(i)) })
	phase("evict", func() { publish(2*history, status) })
	phase("expect", func() {
		for _, filter := range []string{"orders.new.*", "orders.*.refunded"} {
			must(js.Publish(ctx, "orders.new.created", small, jetstream.WithExpectLastSequenceForSubject(0, filter)))
		}
	})
	info := func(request string) {
		must(js.Conn().Request("$JS.API.STREAM.INFO.orders", []byte(request), phaseLimit))
	}
	phase("subjects", func() { info(fmt.Sprintf(`{"subjects_filter":">","offset":%d}`, size/2)) })
	phase("purge", func() { check(stream.Purge(ctx, jetstream.WithPurgeSubject("orders.*.paid"))) })
	phase("gaps", func() { info(`{"deleted_details":true}`) })
	config.MaxMsgs = int64(size / 2)
	phase("limit", func() { must(js.UpdateStream(ctx, config)) })
	phase("delete", func() { check(js.DeleteStream(ctx, "orders")); time.Sleep(time.Second) })
}

// overdue lets all messages of an interest stream pass their ack wait, and then acknowledges them
// at once.
func overdue(size int) {
	stream := createStream(jetstream.StreamConfig{Name: "jobs", Retention: jetstream.InterestPolicy})
	config := jetstream.ConsumerConfig{Durable: "worker", MaxAckPending: -1, AckWait: time.Hour, AckPolicy: jetstream.AckAllPolicy}
	consumer := must(stream.CreateConsumer(ctx, config))
	publish(size, func(int) *nats.Msg { return message("jobs.new") })
	var last jetstream.Msg
	fetch(consumer, size, func(m jetstream.Msg) { last = m })
	config.AckWait = time.Second
	phase("overdue", func() {
		must(stream.UpdateConsumer(ctx, config))
		time.Sleep(2 * time.Second)
		fetch(consumer, size/10, ignore)
	})
	phase("ack", func() {
		check(last.Ack())
		until("the stream is empty", func() bool { return must(stream.Info(ctx)).State.Msgs == 0 })
	})
}
