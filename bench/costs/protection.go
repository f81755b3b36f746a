// This file defines the rows for protected streams, which Midge has from version 3.

package main

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

func protected() map[string]string { return map[string]string{"midge.protected": "true"} }

func expectProtected(response any) {
	if text := fmt.Sprintf("%s", response); !strings.Contains(text, "is protected") {
		panic("not refused: " + text)
	}
}

func protectionRows() {
	bothSizes(func(suffix string, times int) {
		// The size is the number of messages.
		messages := 2000 * times
		addProtected := func(name string, r1, r3, size int, retention jetstream.RetentionPolicy, prepare func(*rig, jetstream.Stream) step) {
			addJetStream("protected-"+name+suffix, r1, r3, size, 1, func(r *rig) step {
				r.needs(3)
				r.reuseKey = "" // The stream cannot be deleted.
				s := r.stream(config{Retention: retention, Metadata: protected()}, 0)
				must(s.CreateConsumer(ctx, consumer{Durable: "c"}))
				r.fill(messages, 256, subject)
				return prepare(r, s)
			})
		}
		// An operation is a refused request.
		addProtected("refusals", 100, 50, 3, jetstream.LimitsPolicy, func(r *rig, s jetstream.Stream) step {
			lowered := s.CachedInfo().Config
			lowered.MaxMsgs = 1
			return func(int) {
				expectProtected(r.js.DeleteStream(ctx, "s"))
				expectProtected(s.Purge(ctx))
				_, err := r.js.UpdateStream(ctx, lowered)
				expectProtected(err)
			}
		})
		addProtected("consumer-delete", 200, 100, 1, jetstream.InterestPolicy, func(_ *rig, s jetstream.Stream) step {
			return func(int) { expectProtected(s.DeleteConsumer(ctx, "c")) }
		})
		// These requests are permitted. The update omits the key, which the stream keeps.
		addProtected("update", 50, 20, 1, jetstream.LimitsPolicy, func(r *rig, s jetstream.Stream) step {
			return func(i int) {
				info := r.reconfigure(s, func(c *config) { c.Description, c.Metadata = fmt.Sprint(i), nil })
				expect(info.Config.Metadata["midge.protected"], "true")
			}
		})
		addProtected("purge-subject", 50, 20, 1, jetstream.LimitsPolicy, func(r *rig, s jetstream.Stream) step {
			return func(i int) { check(s.Purge(ctx, jetstream.WithPurgeSubject(subject(i)))) }
		})
		add("http-protected-delete"+suffix, 200, 1, 1, func(r *rig) step {
			r.needs(3)
			g := r.startGateway()
			g.bucket(jetstream.KeyValueConfig{Metadata: protected()}, messages, messages)
			return func(int) { expectProtected(g.call(400, "DELETE", "kvm/buckets/b", nil)) }
		})
	})
}
