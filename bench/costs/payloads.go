// This file defines the rows in which large JSON messages are stored: plain, compressed or
// encrypted.

package main

import (
	"syscall"

	"github.com/nats-io/nats.go/jetstream"
)

const payloadBatch = 32

// publishBatch keeps a batch of messages in flight. Each batch has other bodies.
func publishBatch(r *rig, batch, size int) {
	var open [payloadBatch]jetstream.PubAckFuture
	for k := range open {
		open[k] = must(r.js.PublishAsync(subject(k), body(batch*payloadBatch+k, size)))
	}
	for _, ack := range open {
		receive(ack.Ok())
	}
}

func publishPayloads(c config, size int) func(*rig) step {
	return func(r *rig) step {
		r.stream(c, 0)
		return func(i int) { publishBatch(r, i, size) }
	}
}

// replayPayloads reads each message once. The restart ensures that the server has none cached.
func replayPayloads(c config, size int) func(*rig) step {
	return func(r *rig) step {
		r.stream(c, 0)
		for i := range r.total {
			publishBatch(r, i, size)
		}
		server := r.servers[0]
		check(server.Stop(syscall.SIGTERM))
		check(server.Start())
		until("the restart", server.IsHealthy)
		r.assignRoles()
		reader := must(r.js.CreateConsumer(ctx, "s", consumer{Durable: "c", AckPolicy: jetstream.AckNonePolicy}))
		return func(i int) {
			k := 0
			for m := range must(reader.Fetch(payloadBatch)).Messages() {
				expect(string(m.Data()) == string(body(i*payloadBatch+k, size)), true)
				k++
			}
			expect(k, payloadBatch)
		}
	}
}

func payloadRows() {
	addJetStream("publish-16k", 100, 50, payloadBatch, 1, publishPayloads(config{}, 16384))
	s2 := config{Compression: jetstream.S2Compression}
	addJetStream("compressed-publish-1k", 400, 0, payloadBatch, 1, publishPayloads(s2, 1024))
	for _, store := range []struct {
		name   string
		config config
	}{{"compressed", s2}, {"encrypted-aes", config{}}, {"encrypted-chacha", config{}}} {
		addJetStream(store.name+"-publish-16k", 100, 0, payloadBatch, 1, publishPayloads(store.config, 16384))
		addJetStream(store.name+"-replay-16k", 100, 0, payloadBatch, 1, replayPayloads(store.config, 16384))
	}
}
