// This file measures how long a row's work delays an unrelated client.

package main

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// longestPause connects a bystander to each running server, and returns the longest wait of one of
// them for a PONG during the work. A bystander stops when its server does.
func (r *rig) longestPause(work func()) time.Duration {
	longest := make([]time.Duration, len(r.servers)+1)
	var isDone atomic.Bool
	var group sync.WaitGroup
	defer isDone.Store(true)
	for i, s := range r.servers {
		if s.Process == nil {
			continue
		}
		nc := r.dial(s.Address, r.login...)
		defer nc.Close()
		r.bystanders++
		group.Go(func() {
			for ; !isDone.Load(); time.Sleep(time.Millisecond) {
				began := time.Now()
				if nc.FlushTimeout(time.Minute) == nats.ErrConnectionClosed {
					return
				}
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	work()
	isDone.Store(true)
	group.Wait()
	return slices.Max(longest)
}
