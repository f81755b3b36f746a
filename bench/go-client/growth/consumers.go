// The shapes with many consumers.
package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// spreadMessages is the same for every size, so that the cost of a publish can be compared.
const spreadMessages = 40_000

// consumers gives each device a durable consumer with its own filter and a waiting pull.
func consumers(size int) {
	stream := createStream(jetstream.StreamConfig{Name: "devices"})
	var received atomic.Int64
	phase("create", func() {
		inParallel(size, func(i int) {
			consumer := must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: id(i), FilterSubject: "devices." + id(i) + ".>"}))
			must(consumer.Consume(func(m jetstream.Msg) { m.Ack(); received.Add(1) }))
		})
	})
	rest()
	idle()
	phase("publish", func() {
		publish(spreadMessages, func(i int) *nats.Msg { return message("devices." + id(i%size) + ".command") })
		until("all are delivered", func() bool { return received.Load() >= spreadMessages })
	})
	stepDown("devices", "devices.probe")
	recovery("devices", "devices.probe")
}

// watchers gives each device a watch on its own key.
func watchers(size int) {
	kv := createBucket(jetstream.KeyValueConfig{Bucket: "settings", History: 64})
	var received atomic.Int64
	phase("create", func() {
		inParallel(size, func(i int) {
			updates := must(kv.Watch(ctx, id(i))).Updates()
			go func() {
				for entry := range updates {
					if entry != nil {
						received.Add(1)
					}
				}
			}()
		})
	})
	update := func(count int) {
		wanted := received.Load() + int64(count)
		publish(count, func(i int) *nats.Msg { return message("$KV.settings." + id(i%size)) })
		until("all are delivered", func() bool { return received.Load() >= wanted })
	}
	rest()
	idle()
	phase("publish", func() { update(min(spreadMessages, 64*size)) })
	stepDown("KV_settings", "$KV.settings.probe")
	recovery("KV_settings", "$KV.settings.probe")
	phase("resume", func() { update(size) })
}

// lagging has 100 tenants with 20 subjects each. Each tenant's consumer is halfway through the
// stream.
func lagging(size int) {
	const tenants, topics = 100, 20
	stream := createStream(jetstream.StreamConfig{Name: "logs"})
	publish(size, func(i int) *nats.Msg { return message(fmt.Sprintf("logs.%d.%d", i%tenants, i/tenants%topics)) })
	phase("create", func() {
		for tenant := range tenants {
			must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: id(tenant), FilterSubject: fmt.Sprintf("logs.%d.>", tenant),
				DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(size / 2)}))
		}
	})
	rest()
	phase("purge", func() {
		check(stream.Purge(ctx, jetstream.WithPurgeSequence(1000)))
		time.Sleep(time.Second)
		awaitPublish("logs.probe")
	})
	awaitRecovered = func() {
		js := connect()
		last := retry("the consumers are counted", func(short context.Context) (jetstream.Consumer, error) {
			return js.Consumer(short, "logs", id(tenants-2))
		})
		if pending := last.CachedInfo().NumPending; pending != uint64(size/2/tenants) {
			fail(fmt.Sprintf("%d messages pending", pending))
		}
	}
	recovery("logs", "logs.probe")
}
