// This file defines the rows for purges, limits, expiry and schedules, and for the other features
// that change what a stream stores.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// addBulk adds a row with one step in each round. nats-server keeps its default sync_interval in
// it, because it would take minutes to sync each message.
func addBulk(name string, replicas, size int, prepare func(*rig) step) {
	if size == 0 {
		return
	}
	add(fmt.Sprintf("%s-r%d", name, replicas), 1, size, 1, func(r *rig) step {
		more := ""
		if r.midgeMajor() == 0 {
			more = "sync_interval: 2m"
		}
		r.startJetStream(replicas, more)
		return prepare(r)
	})
}

// pour publishes messages faster than fill, because only every 500th has a reply.
func (r *rig) pour(count int, message func(i int) *nats.Msg) {
	for i := range count {
		if i%500 == 499 || i == count-1 {
			must(r.js.PublishMsg(ctx, message(i)))
		} else {
			check(r.nc.PublishMsg(message(i)))
		}
	}
}

// smallOn returns messages of 100 bytes with these subjects, and with pairs of header names and
// values.
func smallOn(subject func(int) string, headers ...string) func(int) *nats.Msg {
	return func(i int) *nats.Msg {
		m := nats.NewMsg(subject(i))
		for k := 0; k < len(headers); k += 2 {
			m.Header.Set(headers[k], headers[k+1])
		}
		m.Data = body(i, 100)
		return m
	}
}

func ownSubject(i int) string { return fmt.Sprintf("s.%d.%d", i/1000, i%1000) }

func stateOf(s jetstream.Stream) jetstream.StreamState { return must(s.Info(ctx)).State }

// awaitState polls seldom, because the requests count towards the cost.
func awaitState(s jetstream.Stream, holds func(jetstream.StreamState) bool) {
	until("the stream's state", func() bool { time.Sleep(100 * time.Millisecond); return holds(stateOf(s)) })
}

// reconfigure updates the stream, and returns its new info.
func (r *rig) reconfigure(s jetstream.Stream, change func(*config)) *jetstream.StreamInfo {
	c := s.CachedInfo().Config
	change(&c)
	return must(r.js.UpdateStream(ctx, c)).CachedInfo()
}

// A bulkRemoval removes the messages of step i. The stream then has `left` messages.
type bulkRemoval func(r *rig, s jetstream.Stream, i, each, left int)

// An operation of these rows is the removal of one message. One step's worth of messages stays, so
// that no step empties the stream.
func purgeRows(suffix string, times int) {
	add := func(name string, r1, r3 int, c config, subject func(i, steps int) string, remove bulkRemoval) {
		for k, each := range []int{r1 * times, r3 * times} {
			addBulk(name+suffix, 1+2*k, each, func(r *rig) step {
				s := r.stream(c, 0)
				size := 100
				if strings.Contains(name, "512") {
					size = 512
				}
				r.pour((r.total+1)*each, func(i int) *nats.Msg {
					return &nats.Msg{Subject: subject(i, r.total+1), Data: body(i, size)}
				})
				if strings.HasSuffix(name, "consumer") {
					must(s.CreateConsumer(ctx, consumer{Durable: "c", FilterSubject: "s.*.3"}))
				}
				return func(i int) {
					remove(r, s, i, each, (r.total-i)*each)
					expect(stateOf(s).Msgs, uint64((r.total-i)*each))
				}
			})
		}
	}
	repeating := func(i, _ int) string { return subject(i) }
	toSequence := func(_ *rig, s jetstream.Stream, i, each, _ int) {
		check(s.Purge(ctx, jetstream.WithPurgeSequence(uint64((i+1)*each+1))))
	}
	add("purge-sequence", 20000, 4000, config{}, repeating, toSequence)
	add("purge-sequence-512", 20000, 4000, config{}, repeating, toSequence)
	add("purge-sequence-one-subject", 20000, 0, config{}, func(int, int) string { return "s.x" }, toSequence)
	add("purge-sequence-keys", 5000, 0, config{}, func(i, _ int) string { return ownSubject(i) }, toSequence)
	add("purge-sequence-memory", 10000, 0, config{Storage: jetstream.MemoryStorage}, repeating, toSequence)
	add("purge-sequence-consumer", 10000, 0, config{}, repeating, func(r *rig, s jetstream.Stream, i, each, left int) {
		toSequence(r, s, i, each, left)
		expect(must(s.Consumer(ctx, "c")).CachedInfo().NumPending, uint64(left/10))
	})
	add("purge-keep", 20000, 4000, config{}, repeating, func(_ *rig, s jetstream.Stream, _, _, left int) {
		check(s.Purge(ctx, jetstream.WithPurgeKeep(uint64(left))))
	})
	interleaved := func(i, steps int) string { return fmt.Sprintf("s.%d.%d", i%steps, i/steps%100) }
	byWildcard := func(_ *rig, s jetstream.Stream, i, _, _ int) {
		check(s.Purge(ctx, jetstream.WithPurgeSubject(fmt.Sprintf("s.%d.*", i))))
	}
	add("purge-interleaved", 10000, 2000, config{}, interleaved, byWildcard)
	add("purge-interleaved-512", 10000, 0, config{}, interleaved, byWildcard)
	add("purge-long-subject", 10000, 0, config{}, func(i, steps int) string { return fmt.Sprintf("s.%d", i%steps) }, func(_ *rig, s jetstream.Stream, i, _, _ int) {
		check(s.Purge(ctx, jetstream.WithPurgeSubject(fmt.Sprintf("s.%d", i))))
	})
	add("lower-max-msgs", 10000, 2000, config{}, repeating, func(r *rig, s jetstream.Stream, _, _, left int) {
		r.reconfigure(s, func(c *config) { c.MaxMsgs = int64(left) })
	})
	equallyLong := func(i, _ int) string { return fmt.Sprintf("s.%03d", i%1000) }
	add("lower-max-bytes-512", 10000, 2000, config{}, equallyLong, func(r *rig, s jetstream.Stream, _, _, left int) {
		state := stateOf(s)
		r.reconfigure(s, func(c *config) { c.MaxBytes = int64(state.Bytes/state.Msgs) * int64(left) })
	})
	add("lower-per-subject", 5000, 0, config{}, repeating, func(r *rig, s jetstream.Stream, _, _, left int) {
		r.reconfigure(s, func(c *config) { c.MaxMsgsPerSubject = int64(left / 1000) })
	})
}

// An operation of these rows is a message's whole life, from its publication to its removal.
func expiryRows(suffix string, times int) {
	add := func(name string, replicas, each int, c config, message func(int) *nats.Msg, sequences int, lifetime time.Duration) {
		addBulk(name+suffix, replicas, each, func(r *rig) step {
			s := r.stream(c, 0)
			return func(i int) {
				r.pour(each, func(k int) *nats.Msg { return message(i*each + k) })
				time.Sleep(lifetime)
				// A marker expires during the next step.
				awaitState(s, func(now jetstream.StreamState) bool {
					return now.LastSeq == uint64((i+1)*each*sequences) && now.Msgs <= uint64(each*(sequences-1))
				})
			}
		})
	}
	add("message-ttl", 1, 2000*times, config{AllowMsgTTL: true}, smallOn(subject, "Nats-TTL", "1s"), 1, time.Second)
	bucket := config{AllowMsgTTL: true, AllowRollup: true, MaxMsgsPerSubject: 1, SubjectDeleteMarkerTTL: time.Second}
	for _, replicas := range []int{1, 3} {
		add("max-age", replicas, 2000*times, config{MaxAge: 300 * time.Millisecond}, smallOn(subject), 1, 300*time.Millisecond)
		add("key-ttl-markers", replicas, 1000*times, bucket, smallOn(ownSubject, "Nats-TTL", "1s"), 2, time.Second)
	}
	bucket.MaxAge = time.Second
	add("max-age-markers", 1, 1000*times, bucket, smallOn(ownSubject), 2, time.Second)
}

func scheduleRows(suffix string, times int) {
	scheduled := config{AllowMsgSchedules: true}
	// The schedules replace existing ones, and none fires during the row.
	create := func(name string, r3 int, headers func(i int) []string) {
		addJetStream(name+suffix, 1000, r3, 1, 8, func(r *rig) step {
			r.stream(scheduled, 0)
			schedule := func(i int) *nats.Msg {
				return smallOn(ownSubject, append(headers(i), "Nats-Schedule-Target", "s.target")...)(i % (1000 * times))
			}
			r.pour(1000*times, schedule)
			return func(i int) { expect(must(r.js.PublishMsg(ctx, schedule(i))).Sequence > uint64(1000*times), true) }
		})
	}
	zones := []string{"Europe/Amsterdam", "America/New_York", "Asia/Kolkata"}
	create("schedule-zone", 0, func(i int) []string {
		day := time.Now().AddDate(0, 0, 3).Weekday()
		return []string{"Nats-Schedule", fmt.Sprintf("0 %d %d * * %d", i%60, i%23, day), "Nats-Schedule-Time-Zone", zones[i%len(zones)]}
	})
	create("schedule-at", 500, func(i int) []string {
		return []string{"Nats-Schedule", "@at " + time.Now().Add(time.Hour+time.Duration(i)*time.Second).UTC().Format(time.RFC3339)}
	})
	each := 500 * times
	fireOnce := func(r *rig) step {
		s := r.stream(scheduled, 0)
		return func(i int) {
			at := "@at " + time.Now().Add(300*time.Millisecond).UTC().Format(time.RFC3339Nano)
			r.pour(each, smallOn(ownSubject, "Nats-Schedule", at, "Nats-Schedule-Target", "s.target"))
			time.Sleep(300 * time.Millisecond)
			awaitState(s, func(now jetstream.StreamState) bool {
				return now.LastSeq == uint64(2*(i+1)*each) && now.Msgs == uint64((i+1)*each)
			})
		}
	}
	addBulk("schedule-fire-once"+suffix, 1, each, fireOnce)
	addBulk("schedule-fire-once"+suffix, 3, each, fireOnce)
	firings := 200 * times
	addBulk("schedule-fire-cron"+suffix, 1, firings, func(r *rig) step {
		s := r.stream(scheduled, 0)
		r.pour(firings, func(i int) *nats.Msg {
			return smallOn(ownSubject, "Nats-Schedule", "* * * * * *", "Nats-Schedule-Time-Zone", zones[i%len(zones)], "Nats-Schedule-Target", fmt.Sprintf("s.target.%d", i))(i)
		})
		// The schedules fire at each full second.
		untilHalfSecond := func() { time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1500 * time.Millisecond))) }
		untilHalfSecond()
		return func(int) {
			before := stateOf(s).LastSeq
			untilHalfSecond()
			awaitState(s, func(now jetstream.StreamState) bool { return now.LastSeq >= before+uint64(firings) })
		}
	})
}

// These rows publish in bursts to a stream that already has `existing` messages.
func publishFeatureRows(suffix string, times int) {
	existing := 2000 * times
	add := func(name string, r1, r3 int, c config, prepare func(*rig, jetstream.Stream) (verify func())) {
		addJetStream(name+suffix, r1, r3, 100, 1, func(r *rig) step {
			s := r.stream(c, existing)
			verify := prepare(r, s)
			return func(i int) { r.fill(100, 256, func(k int) string { return subject(100*i + k) }); verify() }
		})
	}
	holding := func(holds func(jetstream.StreamState) bool) func(*rig, jetstream.Stream) func() {
		return func(r *rig, s jetstream.Stream) func() {
			stepsLeft := r.total
			return func() {
				if stepsLeft--; stepsLeft == 0 {
					awaitState(s, holds)
				}
			}
		}
	}
	addBulk("publish-growing-512"+suffix, 1, 20000*times, func(r *rig) step {
		r.stream(config{}, 0)
		data := body(0, 512)
		return func(int) {
			r.pour(20000*times, func(i int) *nats.Msg { return &nats.Msg{Subject: subject(i), Data: data} })
		}
	})
	add("max-bytes", 60, 30, config{MaxBytes: int64(existing * 256)}, holding(func(now jetstream.StreamState) bool {
		return now.Bytes <= uint64(existing*256) && now.Msgs > uint64(existing/2)
	}))
	add("max-per-subject", 60, 30, config{MaxMsgsPerSubject: int64(existing / 1000)}, holding(func(now jetstream.StreamState) bool {
		return now.Msgs == uint64(existing)
	}))
	add("subject-transform", 60, 0, config{SubjectTransform: &jetstream.SubjectTransformConfig{Source: "s.*.*", Destination: "t.{{partition(10,1)}}.{{wildcard(2)}}"}}, holding(func(now jetstream.StreamState) bool {
		return now.NumSubjects == 100
	}))
	add("republish", 60, 30, config{RePublish: &jetstream.RePublish{Source: "s.>", Destination: "out.>"}}, func(r *rig, _ jetstream.Stream) func() {
		done := make(chan bool, 1000)
		must(r.nc.Subscribe("out.>", func(m *nats.Msg) { done <- m.Header.Get("Nats-Stream") == "s" }))
		check(r.nc.Flush())
		return func() { await(done, 100) }
	})
	growing := holding(func(now jetstream.StreamState) bool { return now.Msgs > uint64(existing) && now.Msgs == now.LastSeq })
	add("persist-async", 60, 0, config{PersistMode: jetstream.AsyncPersistMode}, growing)
	// nats-server ignores the metadata.
	add("write-caching", 0, 30, config{Metadata: map[string]string{"midge.write_caching": "true"}}, growing)

	batch := 500 * times
	addJetStream("fast-batch"+suffix, 20/times, 10/times, batch, 1, func(r *rig) step {
		r.stream(config{AllowBatchPublish: true}, 0)
		inbox, replies := nats.NewInbox(), make(chan *nats.Msg, batch)
		must(r.nc.ChanSubscribe(inbox+".>", replies))
		return func(i int) {
			for k := 1; k <= batch; k++ {
				// The operations are start, append and commit.
				operation := min(k-1, 1) + k/batch
				check(r.nc.PublishRequest(subject(k), fmt.Sprintf("%s.b%d.100.fail.%d.%d.$FI", inbox, i, k, operation), body(k, 256)))
			}
			var ack struct{ Count int }
			for ack.Count == 0 {
				check(json.Unmarshal(receive(replies).Data, &ack))
			}
			expect(ack.Count, batch)
		}
	})
}

// nats-server ignores the metadata of these consumers.
func consumerFeatureRows(suffix string, times int) {
	backlog := 500 * times
	addJetStream("key-order"+suffix, 1, 1, backlog, 1, func(r *rig) step {
		s := r.stream(config{}, r.total*backlog)
		c := must(s.CreateConsumer(ctx, consumer{Durable: "c", Metadata: map[string]string{"midge.order.key": "tokens:2"}}))
		return func(int) {
			for left := backlog; left > 0; {
				for m := range must(c.Fetch(min(left, 50), jetstream.FetchMaxWait(5*time.Second))).Messages() {
					check(m.Ack())
					left--
				}
			}
		}
	})
	letters := 200 * times
	addJetStream("dead-letter"+suffix, 1, 1, letters, 1, func(r *rig) step {
		r.needs(1)
		s, dead := r.stream(config{Retention: jetstream.WorkQueuePolicy}, r.total*letters), r.create("dead", config{})
		c := must(s.CreateConsumer(ctx, consumer{Durable: "c", MaxAckPending: letters, Metadata: map[string]string{"midge.dead_letter.subject": "dead.x"}}))
		return func(i int) {
			for m := range must(c.Fetch(letters)).Messages() {
				check(m.Term())
			}
			awaitState(dead, func(now jetstream.StreamState) bool { return now.Msgs == uint64((i+1)*letters) })
		}
	})
}

// These rows change a stream with so many messages and consumers.
func streamChangeRows(suffix string, times int) {
	messages, consumers := 2000*times, 3*times
	add := func(name string, r1, r3 int, change func(r *rig, s jetstream.Stream, i int)) {
		addJetStream(name+suffix, r1, r3, 1, 1, func(r *rig) step {
			s := r.stream(config{}, messages)
			inParallel(consumers, 8, func(k int) { must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprintf("c%d", k)})) })
			return func(i int) { change(r, s, i) }
		})
	}
	// awaitReplicas returns the leader once so many replicas are current.
	awaitReplicas := func(r *rig, replicas int, former string) (leader string) {
		until("the replicas", func() bool {
			time.Sleep(100 * time.Millisecond)
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			s, err := r.js.Stream(short, "s")
			if err != nil {
				return false
			}
			info, current := s.CachedInfo(), 1
			for _, peer := range info.Cluster.Replicas {
				if peer.Current && peer.Lag == 0 {
					current++
				}
			}
			leader = info.Cluster.Leader
			return leader != "" && leader != former && current == replicas && len(info.Cluster.Replicas) == replicas-1 && info.State.Msgs == uint64(messages)
		})
		return leader
	}
	add("stream-update", 50, 30, func(r *rig, s jetstream.Stream, i int) {
		subjects := []string{"s.>", fmt.Sprintf("other%d", i)}
		expect(r.reconfigure(s, func(c *config) { c.Subjects = subjects }).Config.Subjects[1], subjects[1])
	})
	add("stream-scale", 0, 1, func(r *rig, s jetstream.Stream, _ int) {
		for _, replicas := range []int{1, 3} {
			r.reconfigure(s, func(c *config) { c.Replicas = replicas })
			awaitReplicas(r, replicas, "")
		}
	})
	add("stream-stepdown", 0, 2, func(r *rig, _ jetstream.Stream, _ int) {
		former := awaitReplicas(r, 3, "")
		reply := must(r.nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.s", nil, 20*time.Second))
		expect(strings.Contains(string(reply.Data), `"success":true`), true)
		awaitReplicas(r, 3, former)
	})
}

func removalRows() {
	for _, define := range []func(string, int){purgeRows, expiryRows, scheduleRows, publishFeatureRows, consumerFeatureRows, jobRows, streamChangeRows} {
		bothSizes(define)
	}
}
