// This file loads a cluster unevenly, so that a server that balances its leaders moves those of the
// readers' streams.
package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// ballastFactor makes a server with ballast busier than one that leads both of the readers'
// streams.
const ballastFactor = 9

// balance pins a busy stream to the leaders of JOBS and KV_STATE, so that only moving these two can
// even out the load.
func balance(r *round) {
	o := r.operator
	loading, stop := context.WithCancel(ctx)
	defer stop()
	subjects := map[string]string{"JOBS": "jobs.load", "KV_STATE": "$KV.STATE.load"}
	leaders := map[string]string{}
	for name, subject := range subjects {
		before, ballast := o.leaderOf("STREAM", name), "BALLAST_"+name
		leaders[name] = before
		at := slices.IndexFunc(r.cluster.servers, func(s *server) bool { return s.Name == before })
		if at < 0 {
			giveUp(name, "has no leader")
		}
		insist("creating ballast", func() (jetstream.Stream, error) {
			return o.js.CreateStream(ctx, jetstream.StreamConfig{Name: ballast, Replicas: 3, MaxMsgs: 1000, Storage: jetstream.MemoryStorage})
		})
		o.lead("STREAM", ballast, r.cluster.server(at+1)) // Only a step-down pins a leader, so at least one must happen.
		o.lead("STREAM", ballast, r.cluster.server(at))
		go o.load(loading, subject, *load)
		go o.load(loading, ballast, *load*ballastFactor)
	}
	if o.via.isMidge() {
		inParallel(r.cluster.servers, (*server).enableBalancing)
	}
	end := time.Now().Add(*patience)
	for name, before := range leaders {
		var after string
		hasMoved := within(time.Until(end), func() bool { after = o.leaderOf("STREAM", name); return after != "" && after != before })
		switch {
		case hasMoved:
			fmt.Println("# the leader of", name, "moved from", before, "to", after)
		case o.via.isMidge():
			giveUp("the leader of", name, "did not move: raise -load or -patience")
		default:
			fmt.Println("# the leader of", name, "stayed on", before)
		}
	}
}

func (o *operator) load(until context.Context, subject string, perSecond int) {
	const burstsPerSecond = 5
	for ticks := time.Tick(time.Second / burstsPerSecond); until.Err() == nil; <-ticks {
		for range perSecond / burstsPerSecond {
			o.js.Conn().Publish(subject, nil)
		}
	}
}
