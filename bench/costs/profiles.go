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
	var pids []string
	for _, s := range r.servers {
		pids = append(pids, strconv.Itoa(s.Process.Pid))
	}
	perf := exec.Command("perf", "record", "--quiet", "--no-buildid-cache", "-g", "--delay=-1", "--control=fd:0,1",
		"--pid", strings.Join(pids, ","), "--output", filepath.Join(*profileDirectory, name+".data"))
	perf.Stderr = os.Stderr
	commands, replies := must(perf.StdinPipe()), must(perf.StdoutPipe())
	check(perf.Start())
	defer func() {
		perf.Process.Signal(os.Interrupt)
		perf.Wait()
	}()
	must(fmt.Fprintln(commands, "enable"))
	must(replies.Read(make([]byte, 16)))
	work()
}
