// This file defines the rows for fair consumers and retry settings. nats-server ignores the
// metadata, so it measures a plain consumer.

package main

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// fetchEach handles so many deliveries, in batches of up to 500.
func fetchEach(c jetstream.Consumer, deliveries int, handle func(jetstream.Msg)) {
	for deliveries > 0 {
		before := deliveries
		for m := range must(c.Fetch(min(deliveries, 500), jetstream.FetchMaxWait(20*time.Second))).Messages() {
			handle(m)
			deliveries--
		}
		expect(deliveries < before, true)
	}
}

// skipWithoutJobSettings skips the row on a Midge that ignores the metadata. Its plain consumer
// does less work, which would look like a regression.
func (r *rig) skipWithoutJobSettings() {
	if r.midgeMajor() > 0 {
		r.needs(3)
	}
}

// fairByTenant makes the second token of the subject the key of a fair consumer.
func fairByTenant() map[string]string { return map[string]string{"midge.fair.key": "tokens:2"} }

func retrySettings() map[string]string {
	return map[string]string{"midge.retry.nak": "backoff", "midge.retry.isolate": "true"}
}

// fairJobs stores the jobs of one key after another, so that taking turns jumps around the stream.
// Each step uses a new consumer, which includes reading ahead in the cost. The worker delays each
// acknowledgement until it has received inFlight further jobs.
func fairJobs(jobs, keys, inFlight int) func(*rig) step {
	return func(r *rig) step {
		r.skipWithoutJobSettings()
		s := r.stream(config{}, 0)
		r.fill(jobs, 128, func(i int) string { return fmt.Sprint("s.", i*keys/jobs) })
		return func(int) {
			c := must(s.CreateConsumer(ctx, consumer{Durable: "c", AckWait: time.Hour, MaxAckPending: 1000 + 2*inFlight, Metadata: fairByTenant()}))
			var open []jetstream.Msg
			fetchEach(c, jobs, func(m jetstream.Msg) {
				if open = append(open, m); len(open) > inFlight {
					check(open[0].Ack())
					open = open[1:]
				}
			})
			for _, m := range open {
				check(m.Ack())
			}
			until("the last acknowledgement", func() bool { return must(c.Info(ctx)).AckFloor.Stream == uint64(jobs) })
			check(s.DeleteConsumer(ctx, "c"))
		}
	}
}

// retriedJobs's operation is a job that succeeds at its second attempt, which is not its last.
func retriedJobs(jobs int) func(*rig) step {
	return func(r *rig) step {
		r.skipWithoutJobSettings()
		c := must(r.stream(config{}, r.total*jobs).CreateConsumer(ctx, consumer{Durable: "c", BackOff: []time.Duration{200 * time.Millisecond, time.Hour}, MaxDeliver: 3, MaxAckPending: jobs, Metadata: retrySettings()}))
		return func(int) {
			for left := jobs; left > 0; {
				fetchEach(c, left, func(m jetstream.Msg) {
					if must(m.Metadata()).NumDelivered == 1 {
						check(m.Nak())
					} else {
						check(m.Ack())
						left--
					}
				})
			}
		}
	}
}

// cappedJobs limits each key to two jobs in flight, so most keys wait for an acknowledgement.
func cappedJobs(jobs, keys int) func(*rig) step {
	return func(r *rig) step {
		r.skipWithoutJobSettings()
		s := r.stream(config{}, 0)
		r.fill(jobs, 128, func(i int) string { return fmt.Sprint("s.", i*keys/jobs) })
		metadata := fairByTenant()
		metadata["midge.fair.max_in_flight"] = "2"
		return func(int) {
			c := must(s.CreateConsumer(ctx, consumer{Durable: "c", AckWait: time.Hour, Metadata: metadata}))
			fetchEach(c, jobs, func(m jetstream.Msg) { check(m.Ack()) })
			until("the last acknowledgement", func() bool { return must(c.Info(ctx)).AckFloor.Stream == uint64(jobs) })
			check(s.DeleteConsumer(ctx, "c"))
		}
	}
}

func jobRows(suffix string, times int) {
	jobs := 20000 * times
	addJetStream("fair-10-keys"+suffix, 1, 0, jobs, 1, fairJobs(jobs, 10, 0))
	addJetStream("fair-1000-keys"+suffix, 1, 1, jobs, 1, fairJobs(jobs, 1000, 0))
	addJetStream("fair-many-keys"+suffix, 1, 0, jobs, 1, fairJobs(jobs, jobs/2, 0))
	addJetStream("fair-in-flight"+suffix, 1, 0, jobs, 1, fairJobs(jobs, 2, jobs/2))
	addJetStream("fair-capped"+suffix, 1, 0, jobs/2, 1, cappedJobs(jobs/2, 50))
	addJetStream("retry-settings"+suffix, 1, 1, jobs/20, 1, retriedJobs(jobs/20))
}
