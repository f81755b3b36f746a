// This file runs one occurrence of an event.
package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A round is one occurrence of an event, with a new client of each application on every server.
type round struct {
	event     event
	cluster   *cluster
	target    *server // The event happens to this server.
	bystander *server // This one stays up, and leads nothing at first.
	operator  *operator
	clients   []*client
	durables  []string // Consumers, as stream.consumer.
	jobs      *feed
	largeJobs *feed // These fill the window of flow control.
	updates   *feed
	processes map[string]*process // By library.
	started   chan struct{}
	over      chan struct{}
	verified  chan struct{}
}

// A client is one application on a connection of its own.
type client struct {
	record
	app, url    string
	round       *round
	js          jetstream.JetStream
	losesServer bool // Its own server goes away,
	isCutOff    bool // and does so without warning.
}

func playRound(c *cluster, e event, apps []app, number int) []*client {
	r := &round{event: e, cluster: c, target: c.server(number), bystander: c.server(number + 2)}
	r.started, r.over, r.verified = make(chan struct{}), make(chan struct{}), make(chan struct{})
	r.processes = map[string]*process{}
	defer close(r.verified)
	r.operator = newOperator(r.bystander)
	defer r.operator.close()
	r.jobs = &feed{prefix: fmt.Sprintf("jobs.r%d.", number)}
	r.updates = &feed{prefix: fmt.Sprintf("$KV.STATE.r%d.", number)}
	r.largeJobs = &feed{prefix: fmt.Sprintf("jobs.large%d.", number), header: nats.Header{"Padding": {strings.Repeat("x", 48<<10)}}}
	for _, l := range libraries {
		if slices.ContainsFunc(apps, l.isUsedBy) {
			r.processes[l.name] = l.start()
			defer r.processes[l.name].stop()
		}
	}

	var programs []func()
	for _, a := range apps {
		for _, s := range c.servers {
			one := &client{app: a.name, url: "nats://" + s.Address, round: r, js: must(jetstream.New(must(nats.Connect(s.Address))))}
			defer one.js.Conn().Close()
			one.name = fmt.Sprintf("%s-r%d-%s", a.name, number, s.Name)
			one.losesServer = e.stopsServer && s == r.target
			one.isCutOff = one.losesServer && e.isFailure
			r.clients = append(r.clients, one)
			programs = append(programs, a.prepare(one))
		}
	}

	// The target leads everything, except in every third round, in which it only follows.
	leader := r.target
	if number%3 == 2 {
		leader = c.server(number + 1)
	}
	r.operator.leadMeta(leader)
	if e.leaders != untouched {
		r.leadStreams(r.bystander) // Only a step-down protects a leader from balancing, so at least one must follow.
	}
	switch e.leaders {
	case together:
		r.leadAssets(leader)
	case apart:
		r.leadConsumers(r.bystander)
		r.leadStreams(leader)
	}
	time.Sleep(time.Second)

	var group sync.WaitGroup
	group.Go(func() { r.jobs.run(r) })
	group.Go(func() { r.largeJobs.run(r) })
	group.Go(func() { r.updates.run(r) })
	for i, one := range r.clients {
		group.Go(programs[i])
		// Clients start in groups of six, because hundreds of clients that connect at once would exceed
		// their timeouts.
		if i%6 == 5 {
			within(10*time.Second, one.hasSucceeded.Load)
		}
	}
	for _, one := range r.clients {
		if *rateLimit == "" && !within(2*time.Minute, one.hasSucceeded.Load) {
			giveUp(one.name, "does not work even before the event; -v shows its errors")
		}
	}
	close(r.started)
	time.Sleep(4*time.Second + rand.N(time.Second))
	for _, one := range r.clients {
		one.endWarmUp()
	}
	trace("round", number, "of", e.name, "with target", r.target.Name, "and leader", leader.Name)
	observed := time.After(*observe)
	e.happen(r)
	c.awaitHealth()
	<-observed
	r.awaitRecovery(r.clients)

	trace("verifying")
	close(r.over)
	for _, one := range r.clients {
		one.endPause()
	}
	watchdog := time.AfterFunc(2*time.Minute, func() { giveUp("an application hangs after", e.name) })
	defer watchdog.Stop()
	group.Wait()
	return r.clients
}

// leadAssets makes a server the leader of all streams and durable consumers.
func (r *round) leadAssets(to *server) {
	r.leadStreams(to)
	r.leadConsumers(to)
}

func (r *round) leadStreams(to *server) {
	inParallel(streams, func(name string) { r.operator.lead("STREAM", name, to) })
}

func (r *round) leadConsumers(to *server) {
	inParallel(r.durables, func(name string) { r.operator.lead("CONSUMER", name, to) })
}

func (r *round) survivors() []*client {
	return slices.DeleteFunc(slices.Clone(r.clients), func(c *client) bool { return c.losesServer })
}

func (r *round) awaitRecovery(clients []*client) {
	const atLeast = 3 * time.Second
	time.Sleep(atLeast)
	within(*patience-atLeast, func() bool { return !slices.ContainsFunc(clients, (*client).isTroubled) })
}

func paced(rest time.Duration) time.Duration { return time.Duration(float64(rest) / *speed) }

// pace takes steps until the round is over. The rests vary, so that clients do not fall into step.
func (r *round) pace(rest time.Duration, step func(n int)) {
	rest = paced(rest)
	time.Sleep(rand.N(min(rest, time.Second)))
	for n := 0; ; n++ {
		step(n)
		select {
		case <-time.After(rest/2 + rand.N(rest)):
		case <-r.over:
			return
		}
	}
}

// repeat measures one operation after another. One that fails is not tried again.
func (c *client) repeat(rest time.Duration, operation func(n int) error) {
	c.round.pace(rest, func(n int) {
		began := c.await()
		c.done(began, operation(n))
	})
}
