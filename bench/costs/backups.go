// This file defines the rows for backups and restores.

package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// apiReply sends a JetStream API request that must succeed.
func (r *rig) apiReply(subject string, request []byte) []byte {
	reply := must(r.nc.Request(subject, request, time.Minute)).Data
	if strings.Contains(string(reply), `"error"`) {
		panic(string(reply))
	}
	return reply
}

// restoreSnapshot restores a snapshot of small messages through the API, as the nats CLI does.
func restoreSnapshot(messages int) func(*rig) step {
	return func(r *rig) step {
		r.stream(config{}, 0)
		r.fill(messages, 32, subject)
		got := make(chan *nats.Msg, 1024)
		sub := must(r.nc.ChanSubscribe(nats.NewInbox(), got))
		var request struct {
			Config json.RawMessage `json:"config"`
			State  json.RawMessage `json:"state"`
		}
		check(json.Unmarshal(r.apiReply("$JS.API.STREAM.SNAPSHOT.s", fmt.Appendf(nil, `{"deliver_subject":%q}`, sub.Subject)), &request))
		var chunks [][]byte
		for m := receive(got); len(m.Data) > 0; m = receive(got) {
			chunks = append(chunks, m.Data)
			m.Respond(nil)
		}
		return func(int) {
			check(r.js.DeleteStream(ctx, "s"))
			var upload struct {
				Subject string `json:"deliver_subject"`
			}
			check(json.Unmarshal(r.apiReply("$JS.API.STREAM.RESTORE.s", must(json.Marshal(request))), &upload))
			for _, chunk := range append(chunks, nil) {
				r.apiReply(upload.Subject, chunk)
			}
			r.expectMessages("s", messages)
		}
	}
}

func (r *rig) expectMessages(stream string, count int) {
	expect(must(r.js.Stream(ctx, stream)).CachedInfo().State.Msgs, uint64(count))
}

// replayPurged purges a stream, and publishes its messages again from a backup.
func replayPurged(messages int) func(*rig) step {
	return func(r *rig) step {
		r.needs(3)
		directory := filepath.Join(r.directory(), "backups")
		s := r.stream(config{}, messages)
		r.command("backup", "create", directory)
		return func(int) {
			check(s.Purge(ctx))
			r.command("backup", "replay", directory, "s")
			r.expectMessages("s", messages)
		}
	}
}

func backupRows() {
	addJetStream("backup-replay", 1, 1, 20000, 1, replayPurged(20000))
	addJetStream("backup-replay-million-x10", 1, 0, 1000000, 1, replayPurged(1000000))
	bothSizes(func(suffix string, times int) {
		messages := 20000 * times
		addJetStream("restore-snapshot"+suffix, 1, 0, messages, 1, restoreSnapshot(messages))
		// prepare gets the backup directory.
		backup := func(name string, r3, size int, prepare func(r *rig, directory string) step) {
			addJetStream("backup-"+name+suffix, 1, r3, size, 1, func(r *rig) step {
				r.needs(2)
				return prepare(r, filepath.Join(r.directory(), "backups"))
			})
		}
		backup("first", 0, messages, func(r *rig, directory string) step {
			r.stream(config{}, messages)
			return func(i int) { r.command("backup", "create", fmt.Sprint(directory, i)) }
		})
		// The stream grows by 1 % between two points.
		backup("next", 1, 1, func(r *rig, directory string) step {
			r.stream(config{}, messages)
			r.command("backup", "create", directory)
			return func(int) { r.fill(messages/100, 256, subject); r.command("backup", "create", directory) }
		})
		backup("idle-streams", 0, 50*times, func(r *rig, directory string) step {
			r.manyStreams(50 * times)
			r.command("backup", "create", directory)
			return func(int) { r.command("backup", "create", directory) }
		})
		backup("verify", 0, messages, func(r *rig, directory string) step {
			r.stream(config{}, messages)
			r.command("backup", "create", directory)
			return func(int) { r.command("backup", "verify", directory) }
		})
		backup("restore", 0, messages, func(r *rig, directory string) step {
			r.stream(config{}, messages)
			r.command("backup", "create", directory)
			return func(int) {
				check(r.js.DeleteStream(ctx, "s"))
				r.command("backup", "restore", directory)
				r.expectMessages("s", messages)
			}
		})
		// One key in 100 has changed.
		keys := messages / 10
		backup("rollback", 0, keys, func(r *rig, directory string) step {
			kv := r.bucket(jetstream.KeyValueConfig{}, keys, keys)
			r.command("backup", "create", directory)
			return func(int) {
				r.fill(keys/100, 16, func(i int) string { return fmt.Sprintf("$KV.b.k.%d", i*100) })
				r.command("backup", "rollback", directory, "b", "--at", "0s")
				expect(len(must(kv.Get(ctx, "k.100")).Value()), 256)
			}
		})
		backup("rollback-keys", 0, 1, func(r *rig, directory string) step {
			r.needs(3)
			kv := r.bucket(jetstream.KeyValueConfig{}, keys, keys)
			r.command("backup", "create", directory)
			return func(int) {
				must(kv.Put(ctx, "k.100", nil))
				r.command("backup", "rollback", directory, "b", "--at", "0s", "--keys", "k.100")
				expect(len(must(kv.Get(ctx, "k.100")).Value()), 256)
			}
		})
		// An operation is a key that was added after the point.
		backup("rollback-flood", 0, keys/2, func(r *rig, directory string) step {
			kv := r.bucket(jetstream.KeyValueConfig{}, 100, 100)
			r.command("backup", "create", directory)
			return func(int) {
				r.fill(keys/2, 16, func(i int) string { return fmt.Sprint("$KV.b.flood.", i) })
				r.command("backup", "rollback", directory, "b", "--at", "0s")
				expect(count(must(kv.ListKeys(ctx)).Keys()), 100)
			}
		})
		// One message in 100 has the subject.
		backup("replay-subject", 0, 1, func(r *rig, directory string) step {
			r.needs(3)
			s := r.stream(config{}, messages)
			r.command("backup", "create", directory)
			return func(int) {
				check(s.Purge(ctx, jetstream.WithPurgeSubject("s.7.*")))
				r.command("backup", "replay", directory, "s", "--subject", "s.7.*")
				r.expectMessages("s", messages)
			}
		})
		// Each step adds a point, and then removes the one before it.
		backup("list-prune", 0, 1, func(r *rig, directory string) step {
			r.needs(3)
			r.stream(config{}, messages)
			r.command("backup", "create", directory)
			return func(int) {
				r.fill(messages/100, 256, subject)
				r.command("backup", "create", directory)
				expect(strings.Count(r.command("backup", "list", directory), " messages, "), 2)
				expect(strings.Contains(r.command("backup", "prune", directory, "--keep", "0s"), "removed 1 point,"), true)
			}
		})
	})
}
