// Measures how long an uninvolved client waits. It has its own process, or it would also wait for
// the load's goroutines and garbage collector.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

const bystanderFlag = "--bystander"

// maxPing bounds a ping that the server never answers.
const maxPing = time.Hour

// wait is the duration of a ping. Its own part omits the time for which the server's main thread
// was waiting for a CPU.
type wait struct{ whole, own time.Duration }

func (w *wait) include(other wait) {
	w.whole, w.own = max(w.whole, other.whole), max(w.own, other.own)
}

// bystander returns once the client is connected. It yields the longest wait when the context has
// ended.
func bystander(running context.Context, s *server) <-chan wait {
	command := exec.Command(must(os.Executable()), bystanderFlag, s.Address, strconv.Itoa(s.Process.Pid))
	input, output := must(command.StdinPipe()), must(command.StdoutPipe())
	check(command.Start())
	must(fmt.Fscanf(output, "connected\n"))
	result := make(chan wait, 1)
	go func() {
		<-running.Done()
		input.Close()
		var longest wait
		must(fmt.Fscan(output, &longest.whole, &longest.own))
		check(command.Wait())
		result <- longest
	}()
	return result
}

// pingUntilStopped pings every 10 ms until the standard input is closed, and prints the longest
// wait.
func pingUntilStopped(s *server) {
	connection := must(nats.Connect(s.Address, nats.NoReconnect(), nats.Timeout(phaseLimit)))
	running, stop := context.WithCancel(ctx)
	go func() { io.Copy(io.Discard, os.Stdin); stop() }()
	fmt.Println("connected")
	var longest wait
	for ; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
		bounded, cancel := context.WithTimeout(running, maxPing)
		queued := s.RunQueueDelay()
		began := time.Now()
		connection.FlushWithContext(bounded)
		whole := time.Since(began)
		cancel()
		longest.include(wait{whole, whole - max(0, s.RunQueueDelay()-queued)})
	}
	fmt.Println(int64(longest.whole), int64(longest.own))
}
