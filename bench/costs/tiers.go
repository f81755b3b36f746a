// This file defines the rows for tiered storage. Their bucket is the object server in
// bench/features, whose CPU time does not count.

package main

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

// tieredStream starts a bucket and a server, and creates "s", which keeps no uploaded message.
func (r *rig) tieredStream() jetstream.Stream {
	r.needs(1)
	_, thisFile, _, _ := runtime.Caller(0)
	address := launcher.FreeAddress()
	_, port, _ := net.SplitHostPort(address)
	bucket := exec.Command("bun", filepath.Join(thisFile, "../../features/object-server.ts"), port, r.directory())
	bucket.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(bucket.Start())
	r.cleanUps = append(r.cleanUps, func() { bucket.Process.Kill(); bucket.Wait() })
	until("the bucket", func() bool {
		connection, err := net.Dial("tcp", address)
		return err == nil && connection.Close() == nil
	})
	r.startJetStream(1, fmt.Sprintf(`tiered_storage { url: "s3://bucket/costs", endpoint: "http://%s", access_key_id: a, secret_access_key: a, max_upload_delay: 1s }`, address))
	r.reuseKey = ""
	return r.stream(config{Metadata: map[string]string{"midge.tier.local_age": "1s"}}, 0)
}

func awaitUpload(s jetstream.Stream) {
	until("the upload", func() bool { return must(s.Info(ctx)).Config.Metadata["midge.tier.status.local_bytes"] == "0" })
}

func tierRows() {
	bothSizes(func(suffix string, times int) {
		messages := 3000 * times
		add("tier-upload"+suffix, 1, messages, 1, func(r *rig) step {
			s := r.tieredStream()
			return func(int) { r.fill(messages, 1024, subject); awaitUpload(s) }
		})
		// An operation is the deletion of the stream, and its return from the copy that is kept.
		add("tier-undelete"+suffix, 1, 1, 1, func(r *rig) step {
			r.needs(3)
			s := r.tieredStream()
			r.fill(messages, 1024, subject)
			awaitUpload(s)
			type listed struct {
				Copy    string
				Deleted bool
			}
			// list returns the copies that are deleted, or those that are not.
			list := func(isDeleted bool) (ids []string) {
				for line := range strings.Lines(r.command("tier", "list", "--json")) {
					if one := fromJSON[listed]([]byte(line)); one.Deleted == isDeleted {
						ids = append(ids, one.Copy)
					}
				}
				return
			}
			return func(int) {
				r.command("tier", "upload", "s")
				id := list(false)[0]
				check(r.js.DeleteStream(ctx, "s"))
				until("the deleted copy", func() bool { return slices.Contains(list(true), id) })
				r.command("tier", "restore", "s", "--copy", id)
				r.expectMessages("s", messages)
			}
		})
		// Each message is read once, so that no cache has it.
		add("tier-replay"+suffix, 1, messages, 1, func(r *rig) step {
			s := r.tieredStream()
			r.fill(r.total*messages, 1024, subject)
			awaitUpload(s)
			reader := must(s.CreateConsumer(ctx, consumer{Durable: "c", AckPolicy: jetstream.AckNonePolicy}))
			return func(int) {
				for range messages / 1000 {
					expect(count(must(reader.Fetch(1000)).Messages()), 1000)
				}
			}
		})
	})
}
