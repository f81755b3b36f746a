// This file makes an application of each way of consuming that a client library offers. The name of
// the way decides which consumer it gets and how it is judged, so all libraries are treated alike.
package main

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// workers is the name of every queue group and priority group.
const workers = "workers"

// A task tells a library to connect and to read in one way until the round ends. A durable consumer
// has the name of the client.
type task struct {
	*client
	way, filter string
	got         func(sequence uint64, data []byte)
}

func (t task) failed(err error) { t.done(time.Now(), err) }

func allWays() (all []app) {
	add := func(prefix, ways string, read func(task)) {
		for way := range strings.FieldsSeq(ways) {
			all = append(all, app{prefix + "-" + way, func(c *client) func() { return prepareWay(c, way, read) }})
		}
	}
	add("go", currentWays, inProcess(openCurrent))
	add("legacy", legacyWays, inProcess(openLegacy))
	for _, l := range libraries {
		add(l.name, l.ways, l.read)
	}
	return all
}

func prepareWay(c *client, way string, read func(task)) func() {
	source := c.round.jobs
	var config jetstream.ConsumerConfig
	switch way {
	case "watch":
		source = c.round.updates
	case "pinned":
		config.PriorityPolicy, config.PriorityGroups = jetstream.PriorityPolicyPinned, []string{workers}
	case "push", "push-sync", "push-channel":
		config.DeliverSubject = nats.NewInbox()
	case "queue":
		config.DeliverSubject, config.DeliverGroup = nats.NewInbox(), workers
	case "flow":
		source = c.round.largeJobs
		config.DeliverSubject, config.FlowControl, config.IdleHeartbeat = nats.NewInbox(), true, 5*time.Second
	}
	r := newReader(c, source)
	t := task{c, way, strings.TrimPrefix(source.prefix, "$KV.STATE.") + "*", r.receiveJob}
	isOrdered := way == "watch" || strings.HasPrefix(way, "ordered")
	if isOrdered {
		t.got = r.receiveInOrder
	} else if way != "async-owner" {
		createConsumer(c, source, config)
	}
	return func() {
		switch way {
		case "pinned":
			readPinned(t, read)
		case "queue":
			read(t)
			read(t)
		default:
			read(t)
		}
		r.readToEnd()
		if !isOrdered {
			awaitRedeliveries(c)
		}
	}
}

// readPinned starts two workers, of which only one may get jobs.
func readPinned(t task, read func(task)) {
	var pinned atomic.Pointer[task]
	for range 2 {
		worker := t
		worker.got = func(sequence uint64, data []byte) {
			switch before := pinned.Swap(&worker); {
			case before == nil || before == &worker:
			case t.round.event.isFailure:
				t.failed(errors.New(pinMoved))
			default:
				t.wrong(pinMoved)
			}
			t.got(sequence, data)
		}
		read(worker)
	}
}
