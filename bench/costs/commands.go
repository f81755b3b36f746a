// This file defines the rows for the commands that inspect or configure a running server.

package main

import (
	"os"
	"path/filepath"
	"strings"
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
	})
}
