// This file counts what each client noticed, and compares it with the bounds.
package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Failures with less than this between them belong to one pause, even if some operations succeed
// meanwhile.
const calm = time.Second

// The kinds of harm that the comparison with a baseline treats specially.
const (
	redelivered = "redelivered after ack"
	pinMoved    = "pin moved"
	stalled     = "stalled"
)

// A tally counts by kind.
type tally map[string]int

func (t *tally) add(kind string, count int) {
	if *t == nil {
		*t = tally{}
	}
	(*t)[kind] += count
}

func (t tally) total() (sum int) {
	for _, count := range t {
		sum += count
	}
	return sum
}

func (t tally) describe(prefix string) (parts []string) {
	for _, kind := range slices.Sorted(maps.Keys(t)) {
		parts = append(parts, fmt.Sprintf("%s%d %s", prefix, t[kind], kind))
	}
	return parts
}

type results struct {
	operations     int
	errors, wrongs tally
	pause          time.Duration
}

// A record is what one client noticed.
type record struct {
	name string
	lock sync.Mutex
	results
	waitingSince              time.Time // Zero while the client waits for nothing.
	failingSince, lastFailure time.Time
	hasSucceeded              atomic.Bool
}

// await notes that the client wants something from now on.
func (r *record) await() time.Time {
	r.lock.Lock()
	defer r.lock.Unlock()
	now := time.Now()
	if r.waitingSince.IsZero() {
		r.waitingSince = now
	}
	return now
}

// done counts an operation. Only a success ends the waiting.
func (r *record) done(began time.Time, err error) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.operations++
	if err == nil {
		r.hasSucceeded.Store(true)
		r.pausedSince(r.waitingSince)
		r.pausedSince(began)
		r.waitingSince = time.Time{}
		return
	}
	trace(r.name, "error:", err)
	r.errors.add(kindOf(err), 1)
	if began.Sub(r.lastFailure) > calm {
		r.failingSince = began
	}
	r.lastFailure = time.Now()
	r.pausedSince(r.failingSince)
}

// endWarmUp forgets the pauses of starting. Errors and wrong results stay.
func (r *record) endWarmUp() {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.pause = 0
}

// endPause counts a pause that is still going on.
func (r *record) endPause() {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.pausedSince(r.waitingSince)
}

func (r *record) pausedSince(start time.Time) {
	if pause := time.Since(start); !start.IsZero() && pause > r.pause {
		r.pause = pause
		if pause > time.Second {
			trace(r.name, "paused for", pause.Round(time.Millisecond))
		}
	}
}

func (r *record) wrong(kind string) {
	r.lock.Lock()
	defer r.lock.Unlock()
	trace(r.name, "wrong:", kind)
	r.wrongs.add(kind, 1)
}

func (r *record) longestPause() time.Duration {
	r.lock.Lock()
	defer r.lock.Unlock()
	return r.pause
}

// isStalled reports whether the client has waited for so long that the round no longer waits for
// it.
func (r *record) isStalled() bool {
	r.lock.Lock()
	defer r.lock.Unlock()
	return !r.waitingSince.IsZero() && time.Since(r.waitingSince) > *patience
}

func (r *record) isTroubled() bool {
	if r.isStalled() {
		return false
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	isWaiting := !r.waitingSince.IsZero() && time.Since(r.waitingSince) > max(calm, paced(3*flowing))
	return isWaiting || time.Since(r.lastFailure) < 2*calm
}

func kindOf(err error) string {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		text, _, _ := strings.Cut(api.Description, ":")
		return fmt.Sprintf("%s (%d)", text, api.ErrorCode)
	}
	text := strings.ReplaceAll(err.Error(), "nats: ", "")
	return strings.NewReplacer("context deadline exceeded", "timeout", " available for request", "").Replace(text)
}

// A row sums up the clients of one application that kept their server, or those that lost it.
type row struct {
	results
	event       event
	app         string
	losesServer bool
}

const rowFormat = "%-15s %-19s %-6s %6v %6v %5v %6s  %-4s %s\n"

func summarize(e event, apps []app, clients []*client) (rows []row) {
	for _, losesServer := range slices.Compact([]bool{false, e.stopsServer}) {
		for _, a := range apps {
			sum := row{event: e, app: a.name, losesServer: losesServer}
			for _, c := range clients {
				if c.app == a.name && c.losesServer == losesServer {
					sum.add(&c.record)
				}
			}
			rows = append(rows, sum)
		}
	}
	return rows
}

func (r *row) add(one *record) {
	one.lock.Lock()
	defer one.lock.Unlock()
	r.operations += one.operations
	r.pause = max(r.pause, one.pause)
	for kind, count := range one.errors {
		r.errors.add(kind, count)
	}
	for kind, count := range one.wrongs {
		r.wrongs.add(kind, count)
	}
}

func (r row) passes() bool {
	if r.wrongs.total() > 0 || r.operations == 0 {
		return false
	}
	if r.event.isFailure {
		return r.losesServer || r.pause < r.event.pauseLimit
	}
	avoidable := r.errors.total()
	if r.losesServer {
		// The client itself fails its outstanding asynchronous publishes when a connection ends.
		avoidable -= r.errors[kindOf(nats.ErrDisconnected)]
	}
	return avoidable == 0 && r.pause < r.event.pauseLimit
}

func (r row) server() string {
	if r.losesServer {
		return "went"
	}
	return "stayed"
}

func (r row) print(passes bool, note string) {
	verdict := "ok"
	if !passes {
		verdict = "FAIL"
	}
	kinds := strings.Join(append(r.wrongs.describe("WRONG "), r.errors.describe("")...), "; ")
	pause := fmt.Sprintf("%.2f", r.pause.Seconds())
	fmt.Printf(rowFormat, r.event.name, r.app, r.server(), r.operations, r.errors.total(), r.wrongs.total(), pause, verdict, note+kinds)
}
