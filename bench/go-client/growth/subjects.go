// The shapes with many subjects.
package main

import (
	"fmt"
	"math/rand"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var eventKinds = []string{"created", "paid", "packed", "shipped"}

// eventSubject is different for each event. An order has one event of each kind.
func eventSubject(n int) string {
	return "orders." + id(n/len(eventKinds)) + "." + eventKinds[n%len(eventKinds)]
}

// subjects is event sourcing: reads by subject, by order and by kind of event.
func subjects(size int) {
	stream := createStream(jetstream.StreamConfig{Name: "orders", AllowDirect: true})
	phase("fill", func() { publish(size, func(i int) *nats.Msg { return message(eventSubject(i)) }) })
	rest()
	orders := size / len(eventKinds)
	phase("last", func() {
		inParallel(5000, func(int) { must(stream.GetLastMsgForSubject(ctx, eventSubject(rand.Intn(size)))) })
	})
	phase("order", func() {
		inParallel(200, func(int) { read(stream, "orders."+id(rand.Intn(orders))+".>", len(eventKinds)) })
	})
	phase("kind", func() { read(stream, "orders.*.paid", orders) })
	recovery("orders", "orders.probe")
}

// restartWithSubjects only stores the events of the subjects shape, and then recovers.
func restartWithSubjects(size int) {
	createStream(jetstream.StreamConfig{Name: "orders"})
	phase("fill", func() { publish(size, func(i int) *nats.Msg { return message(eventSubject(i)) }) })
	rest()
	recovery("orders", "orders.probe")
}

// rare reads the kind of event that one message in 2,000 has.
func rare(size int) {
	const every = 2000
	stream := createStream(jetstream.StreamConfig{Name: "orders"})
	publish(size, func(i int) *nats.Msg {
		if i%every == every-1 {
			return message("orders." + id(i) + ".refunded")
		}
		return message(eventSubject(i))
	})
	phase("read", func() { read(stream, "orders.*.refunded", size/every) })
}

// bucket lists the keys of a large bucket that keeps a history.
func bucket(size int) {
	kv := createBucket(jetstream.KeyValueConfig{Bucket: "users", History: 5})
	key := func(n int) string { return "user." + id(n) + ".profile" }
	phase("fill", func() { publish(size, func(i int) *nats.Msg { return message("$KV.users." + key(i)) }) })
	rest()
	phase("get", func() { inParallel(5000, func(int) { must(kv.Get(ctx, key(rand.Intn(size)))) }) })
	phase("list", func() {
		listed := 0
		for range must(kv.ListKeys(ctx)).Keys() {
			listed++
		}
		if listed != size {
			fail(fmt.Sprintf("%d keys listed", listed))
		}
	})
	recovery("KV_users", "$KV.users.probe")
}

// updates replaces random values of a bucket without history, so that its segments are compacted
// all the time.
func updates(size int) {
	createBucket(jetstream.KeyValueConfig{Bucket: "users"})
	put := func(n int) *nats.Msg { return message("$KV.users.user." + id(n) + ".profile") }
	publish(size, put)
	phase("update", func() { publish(size, func(int) *nats.Msg { return put(rand.Intn(size)) }) })
	rest()
	idle()
	recovery("KV_users", "$KV.users.probe")
}
