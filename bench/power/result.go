// Counts events and violations, and ends the run with its result.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const (
	maxPrintedPerKind = 3
	maxRetryTime      = 45 * time.Second
	maxCountWait      = 30 * time.Second
)

var (
	resultLock sync.Mutex
	counts     = map[string]int{}
	violations = map[string]int{}
	finishing  sync.Mutex
)

// count adds to a counter, and returns its value.
func count(name string, n int) int {
	resultLock.Lock()
	defer resultLock.Unlock()
	counts[name] += n
	return counts[name]
}

// awaitCount reports whether a counter has grown by this much in time.
func awaitCount(name string, more int) bool {
	wanted, end := count(name, 0)+more, time.Now().Add(maxCountWait)
	for count(name, 0) < wanted && time.Now().Before(end) {
		time.Sleep(2 * time.Millisecond)
	}
	return count(name, 0) >= wanted
}

func violation(kind, format string, values ...any) {
	resultLock.Lock()
	defer resultLock.Unlock()
	violations[kind]++
	if violations[kind] <= maxPrintedPerKind {
		fmt.Printf("cut %d: %s: %s\n", counts["cuts"], kind, fmt.Sprintf(format, values...))
	}
}

func hasFailed() bool {
	resultLock.Lock()
	defer resultLock.Unlock()
	return len(violations) > 0
}

func must(err error) {
	if err != nil {
		violation("stopped", "%v", err)
		finish()
	}
}

// retry ends the run unless an attempt succeeds in time.
func retry(attempt func() error) {
	err := attempt()
	for end := time.Now().Add(maxRetryTime); err != nil && time.Now().Before(end); err = attempt() {
		time.Sleep(50 * time.Millisecond)
	}
	must(err)
}

// run returns the output of a command that must succeed.
func run(words ...string) string {
	output, err := exec.Command(words[0], words[1:]...).CombinedOutput()
	if err != nil {
		must(fmt.Errorf("%v: %v %s", words, err, output))
	}
	return strings.TrimSpace(string(output))
}

// finish releases the devices and exits. A second caller blocks until then.
func finish() {
	finishing.Lock()
	for _, n := range nodes {
		n.checkLog()
	}
	for _, n := range nodes {
		n.release(hasFailed())
	}
	cluster.Remove(hasFailed())
	resultLock.Lock()
	if len(violations) > 0 {
		fmt.Println("FAIL", violations, counts, "logs and stores:", directory)
		os.Exit(exitFailed)
	}
	fmt.Println("PASS", counts)
	os.Exit(0)
}
