// This file defines the maintenance operations and failures.
package main

import (
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A layout says where the leaders are before an event.
type layout int

const (
	together  layout = iota // One server leads everything.
	apart                   // The bystander leads the durable consumers, if they can have another leader than their stream.
	untouched               // The cluster chooses, because a leader that an operator chose is not balanced.
)

type event struct {
	name        string
	servers     int
	leaders     layout
	stopsServer bool
	isFailure   bool
	pauseLimit  time.Duration
	happen      func(*round)
}

func (e event) String() string { return e.name }

var events = []event{
	{name: "none", servers: 3, pauseLimit: time.Second, happen: func(*round) {}},
	{name: "stepdown", servers: 3, pauseLimit: time.Second, happen: func(r *round) { r.leadAssets(r.bystander) }},
	{name: "stream-stepdown", servers: 3, pauseLimit: time.Second, leaders: apart, happen: func(r *round) { r.leadStreams(r.bystander) }},
	{name: "balance", servers: 3, pauseLimit: time.Second, leaders: untouched, happen: balance},
	{name: "meta-stepdown", servers: 3, pauseLimit: time.Second, happen: func(r *round) { r.operator.leadMeta(r.bystander) }},
	{name: "term", servers: 3, pauseLimit: time.Second, stopsServer: true, happen: restartBy(syscall.SIGTERM)},
	{name: "lame-duck", servers: 3, pauseLimit: time.Second, stopsServer: true, happen: restartBy(syscall.SIGUSR2)},
	{name: "scale", servers: 3, pauseLimit: time.Second, happen: scale},
	{name: "move", servers: 4, pauseLimit: time.Second, happen: move},
	{name: "kill", servers: 3, pauseLimit: 2 * time.Second, stopsServer: true, isFailure: true, happen: kill},
	{name: "stream-kill", servers: 3, pauseLimit: 2 * time.Second, leaders: apart, stopsServer: true, isFailure: true, happen: kill},
	{name: "freeze", servers: 3, pauseLimit: 4 * time.Second, stopsServer: true, isFailure: true, happen: freeze},
}

func restartBy(signal syscall.Signal) func(*round) {
	return func(r *round) {
		r.target.stop(signal)
		time.Sleep(2 * time.Second) // Longer than the limit: waiting for the server's return is no solution.
		r.target.start()
	}
}

func scale(r *round) {
	for _, replicas := range []int{1, 3} {
		r.operator.edit("", func(config *jetstream.StreamConfig) { config.Replicas = replicas })
		time.Sleep(2 * time.Second)
	}
}

// move takes the target's replicas to the server that has none.
func move(r *round) {
	r.operator.edit(r.target.Name, func(config *jetstream.StreamConfig) {
		config.Placement = &jetstream.Placement{Tags: []string{r.target.tagOfOthers()}}
	})
}

func kill(r *round) {
	r.target.stop(syscall.SIGKILL)
	r.awaitRecovery(r.survivors())
	r.target.start()
}

// freeze imitates a dead host: its connections stay open and silent until it is rebooted.
func freeze(r *round) {
	r.target.signal(syscall.SIGSTOP)
	r.awaitRecovery(r.survivors())
	r.target.stop(syscall.SIGKILL)
	r.target.start()
}
