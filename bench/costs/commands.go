// This file defines the rows for the commands that inspect or configure a running server.

package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

func commandRows() {
	bothSizes(func(suffix string, times int) {
		streams := 50 * times
		addJetStream("command-definitions"+suffix, 1, 0, streams, 1, func(r *rig) step {
			r.needs(1)
			r.manyStreams(streams)
			return func(int) { expect(strings.Count(r.command("definitions"), `"consumers"`), streams) }
		})
		// The file matches the server, as in most runs of a deployment.
		addJetStream("command-apply"+suffix, 1, 0, streams, 1, func(r *rig) step {
			r.needs(1)
			r.manyStreams(streams)
			path := filepath.Join(r.directory(), "definitions.json")
			check(os.WriteFile(path, []byte(r.command("definitions")), 0o600))
			return func(int) { r.command("apply", path) }
		})
		// An operation is a job that is terminated, and then resent.
		letters := 200 * times
		addJetStream("command-dead-letters"+suffix, 1, 0, letters, 1, func(r *rig) step {
			r.needs(3)
			s, dead := r.stream(config{Retention: jetstream.WorkQueuePolicy}, letters), r.create("dead", config{})
			c := must(s.CreateConsumer(ctx, consumer{Durable: "c", MaxAckPending: letters, Metadata: map[string]string{"midge.dead_letter.subject": "dead.x"}}))
			return func(int) {
				fetchEach(c, letters, func(m jetstream.Msg) { check(m.Term()) })
				awaitState(dead, func(now jetstream.StreamState) bool { return now.Msgs == uint64(letters) })
				r.command("dead-letters", "resend", "dead", "--all")
				r.expectMessages("dead", 0)
			}
		})
	})
}
