// This file defines the rows with a light load or none.

package main

import (
	"fmt"
	"time"
)

// paced lets steps begin at a steady rate.
func paced(rate int, prepare func(*rig) step) func(*rig) step {
	return func(r *rig) step {
		do, began := prepare(r), time.Now()
		return func(i int) {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(rate))))
			do(i)
		}
	}
}

// A round is one second. An idle row's operation is one second too, so 10,000 us is 1 % of a core.
func lightRows() {
	for _, rate := range []int{50, 1000} {
		add(fmt.Sprintf("light-%d-request", rate), rate, 1, 8, paced(rate, request("plain")))
		addJetStream(fmt.Sprintf("light-%d-job", rate), rate, rate, 1, 16, paced(rate, job))
	}
	idle := func(streams int) func(*rig) step {
		return func(r *rig) step {
			r.manyStreams(streams)
			time.Sleep(2 * time.Second)
			return func(int) { time.Sleep(time.Second) }
		}
	}
	addJetStream("idle", 1, 1, 1, 1, idle(1))
	addJetStream("idle-500", 0, 3, 1, 1, idle(500))
	bothSizes(func(suffix string, times int) {
		for _, sized := range [][2]int{{1, 100}, {3, 50}} {
			add(fmt.Sprintf("idle-queues-r%d%s", sized[0], suffix), 2, 1, 1, func(r *rig) step {
				queues := sized[1] * times
				r.startJetStream(sized[0], "")
				r.manyQueues(queues)
				// Midge collects the garbage of the setup once, after five seconds of rest.
				time.Sleep(8 * time.Second)
				return func(i int) {
					// The last round is not measured.
					if time.Sleep(time.Second); i == r.total-1 {
						expect(count(r.js.StreamNames(ctx).Name()), queues)
					}
				}
			})
		}
	})
}
