// This file records perf profiles of the warm rounds of a row.

package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

var profileDirectory = flag.String("profile", "", "record the first executable's warm rounds with perf, as ROW.data in this directory")

// profile runs work while perf samples the row's servers, with -profile. Otherwise it only runs
// work.
func (r *rig) profile(name string, work func()) {
	if *profileDirectory == "" || r.side != 0 {
		work()
		return
	}
	// perf exits if a thread ends while it attaches.
	var perf *exec.Cmd
	until("perf", func() bool {
		perf = r.startPerf(filepath.Join(*profileDirectory, name+".data"))
		return perf != nil
	})
	defer func() {
		perf.Process.Signal(os.Interrupt)
		perf.Wait()
	}()
	work()
}

// startPerf returns when perf is recording, or with nil if it has exited.
func (r *rig) startPerf(path string) *exec.Cmd {
	var pids []string
	for _, s := range r.servers {
		pids = append(pids, strconv.Itoa(s.Process.Pid))
	}
	perf := exec.Command("perf", "record", "--quiet", "--no-buildid-cache", "-g", "--delay=-1", "--control=fd:0,1",
		"--pid", strings.Join(pids, ","), "--output", path)
	commands, replies := must(perf.StdinPipe()), must(perf.StdoutPipe())
	check(perf.Start())
	fmt.Fprintln(commands, "enable")
	if _, err := replies.Read(make([]byte, 16)); err != nil {
		perf.Wait()
		return nil
	}
	return perf
}
