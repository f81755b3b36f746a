// This file saves the results of a run, and compares a run with those of another server.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// An outcome is the harm that one row shows. Errors after which an application simply continues are
// not part of it.
type outcome struct {
	Harms        tally
	PauseSeconds float64
}

type baseline struct {
	Settings string
	Rows     map[string]outcome
}

func newBaseline() baseline {
	return baseline{fmt.Sprint("-rounds ", *rounds, " -speed ", *speed, " -patience ", *patience), map[string]outcome{}}
}

func (r row) key() string { return r.event.name + " " + r.app + " " + r.server() }

func (r row) outcome() outcome {
	o := outcome{tally{}, r.pause.Seconds()}
	for kind, count := range r.wrongs {
		o.Harms[kind] = count
	}
	for _, excused := range []string{redelivered, pinMoved} {
		if count := r.errors[excused]; count > 0 {
			o.Harms[excused] += count
		}
	}
	return o
}

func (b baseline) save(path string) { check(os.WriteFile(path, must(json.Marshal(b)), 0o644)) }

func loadBaseline(path string) (b baseline) {
	check(json.Unmarshal(must(os.ReadFile(path)), &b))
	if b.Settings != newBaseline().Settings {
		giveUp(path, "was recorded with", b.Settings)
	}
	return b
}

// judge reports whether a row is no worse than the saved one, and describes the saved one.
func (b baseline) judge(r row) (passes bool, note string) {
	ours := r.outcome()
	theirs, ok := b.Rows[r.key()]
	if !ok {
		giveUp("the baseline has no row", r.key())
	}
	// The pause of a stalled reader is only as long as the round was.
	passes = theirs.Harms[stalled] > 0 || ours.PauseSeconds <= theirs.PauseSeconds+tolerance.Seconds()
	for kind, count := range ours.Harms {
		passes = passes && count <= theirs.Harms[kind]
	}
	return passes, fmt.Sprintf("[baseline %.2f%s] ", theirs.PauseSeconds, strings.Join(theirs.Harms.describe(", "), ""))
}
