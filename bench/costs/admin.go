// This file defines the rows that manage and list streams and consumers.

package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func adminRows() {
	addJetStream("stream-create", 24, 16, 1, 8, func(r *rig) step { return func(i int) { r.create(fmt.Sprintf("m%d", i), config{}) } })
	addJetStream("stream-delete", 24, 16, 1, 8, func(r *rig) step {
		r.manyStreams(r.total)
		return func(i int) { check(r.js.DeleteStream(ctx, fmt.Sprintf("m%d", i))) }
	})
	addJetStream("stream-info", 400, 300, 1, 4, func(r *rig) step {
		r.stream(config{}, 1000)
		return func(int) { expect(must(r.js.Stream(ctx, "s")).CachedInfo().State.Msgs, 1000) }
	})
	addJetStream("stream-ensure", 100, 60, 1, 1, func(r *rig) step {
		c := r.stream(config{}, 1000).CachedInfo().Config
		return func(int) {
			must(must(r.js.CreateOrUpdateStream(ctx, c)).CreateOrUpdateConsumer(ctx, consumer{Durable: "c"}))
		}
	})
	addJetStream("stream-list", 20, 10, 1, 1, func(r *rig) step {
		r.manyStreams(40)
		return func(int) { expect(count(r.js.ListStreams(ctx).Info()), 40) }
	})
	addJetStream("jsz", 20, 20, 1, 1, func(r *rig) step {
		r.manyStreams(40)
		return func(int) { expect(strings.Count(r.monitor("/jsz?consumers=1&config=1"), `"stream_name"`), 40) }
	})
	consumers := func(r *rig, existing int) (jetstream.Stream, step) {
		s := r.stream(config{}, 1000)
		create := func(i int) {
			expect(must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprintf("c%d", i), FilterSubject: fmt.Sprintf("s.%d.*", i%100)})).CachedInfo().NumPending, 10)
		}
		inParallel(existing, 8, create)
		return s, create
	}
	addJetStream("consumer-create", 50, 24, 1, 8, func(r *rig) step { _, create := consumers(r, 0); return create })
	addJetStream("consumer-delete", 50, 24, 1, 8, func(r *rig) step {
		s, _ := consumers(r, r.total)
		return func(i int) { check(s.DeleteConsumer(ctx, fmt.Sprintf("c%d", i))) }
	})
	addJetStream("consumer-info", 400, 300, 1, 4, func(r *rig) step {
		s, _ := consumers(r, 10)
		return func(i int) { expect(must(s.Consumer(ctx, fmt.Sprintf("c%d", i%10))).CachedInfo().NumPending, 10) }
	})
	addJetStream("consumer-list", 20, 0, 1, 1, func(r *rig) step {
		s, _ := consumers(r, 50)
		return func(int) { expect(count(s.ListConsumers(ctx).Info()), 50) }
	})
	// Each step removes the messages of one subject or prefix, and the last one checks that none is
	// left.
	removing := func(each int, do func(s jetstream.Stream, i int) error) func(*rig) step {
		return func(r *rig) step {
			s := r.stream(config{}, 0)
			r.fill(r.total*each, 256, func(i int) string { return fmt.Sprintf("s.%d.%d", i%r.total, i/r.total/10) })
			return func(i int) {
				if check(do(s, r.total-1-i)); i == r.total-1 {
					expect(must(s.Info(ctx)).State.Msgs, 0)
				}
			}
		}
	}
	addJetStream("purge-subject", 100, 50, 1, 1, removing(10, func(s jetstream.Stream, i int) error {
		return s.Purge(ctx, jetstream.WithPurgeSubject(fmt.Sprintf("s.%d.0", i)))
	}))
	addJetStream("purge-wildcard", 10, 10, 1, 1, removing(1000, func(s jetstream.Stream, i int) error {
		return s.Purge(ctx, jetstream.WithPurgeSubject(fmt.Sprintf("s.%d.*", i)))
	}))
	addJetStream("message-delete", 200, 100, 1, 1, removing(1, func(s jetstream.Stream, i int) error { return s.DeleteMsg(ctx, uint64(i+1)) }))
	addJetStream("message-erase", 40, 0, 1, 1, func(r *rig) step {
		s := r.stream(config{}, 20000+r.total)
		return func(i int) { check(s.SecureDeleteMsg(ctx, uint64(i+100))) }
	})
	addJetStream("purge-all", 20, 0, 1, 1, func(r *rig) step {
		s := r.stream(config{}, 0)
		return func(int) { r.fill(100, 256, subject); check(s.Purge(ctx)); expect(must(s.Info(ctx)).State.Msgs, 0) }
	})
	addJetStream("snapshot", 1, 0, 40000, 1, func(r *rig) step {
		r.stream(config{}, 40000)
		return func(int) {
			_, bytes := r.chunks(func(inbox string) {
				until("a snapshot", func() bool {
					return !strings.Contains(string(must(r.nc.Request("$JS.API.STREAM.SNAPSHOT.s", []byte(fmt.Sprintf(`{"deliver_subject":%q}`, inbox)), 20*time.Second)).Data), `"error"`)
				})
			})
			expect(bytes > 1<<20, true)
		}
	})
}
