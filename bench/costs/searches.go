// This file defines the rows for searches in large streams and buckets, for the less common
// features of consumers, and for streams with many consumers.

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func searchRows() {
	bothSizes(bucketSearchRows)
	bothSizes(streamSearchRows)
	bothSizes(objectRows)
	bothSizes(deliveryRows)
	bothSizes(manyConsumerRows)
}

// keysOfPrefixes creates a bucket with the keys PREFIX.N, in which the prefixes take turns.
func (r *rig) keysOfPrefixes(c jetstream.KeyValueConfig, prefixes, keys, size int) jetstream.KeyValue {
	kv := r.bucket(c, 0, 0)
	r.fill(keys, size, func(i int) string { return fmt.Sprintf("$KV.b.%d.%d", i%prefixes, i/prefixes) })
	time.Sleep(100 * time.Millisecond) // Followers serve reads too.
	return kv
}

func bucketSearchRows(suffix string, times int) {
	type bucket = jetstream.KeyValueConfig
	addJetStream("kv-keys-prefix"+suffix, 10, 0, 1, 1, func(r *rig) step {
		kv := r.keysOfPrefixes(bucket{}, 150, 30000*times, 64)
		return func(i int) {
			expect(count(must(kv.ListKeysFiltered(ctx, fmt.Sprintf("%d.>", i*7%150))).Keys()), 200*times)
		}
	})
	// A server may remember a filter's count, so these rows vary its spelling too.
	create := func(name string, filter func(i int) string, pending int) {
		addJetStream(name+suffix, 150, 0, 1, 1, func(r *rig) step {
			r.keysOfPrefixes(bucket{}, 150, 30000*times, 64)
			s := must(r.js.Stream(ctx, "KV_b"))
			return func(i int) { createOnce(s, []string{"$KV.b.", "$KV.*.", "*.b.", "*.*."}[i/150%4]+filter(i), pending) }
		})
	}
	create("consumer-create-keys-prefix", func(i int) string { return fmt.Sprintf("%d.%c", i%150, "*>"[i/600%2]) }, 200*times)
	create("consumer-create-keys-suffix", func(i int) string { return fmt.Sprintf("*.%d", i%(200*times)) }, 150)
	addJetStream("kv-keys-5k"+suffix, 30/times, 0, 1, 1, func(r *rig) step {
		kv := r.keysOfPrefixes(bucket{}, 10, 2000*times, 5000)
		return func(int) { expect(count(must(kv.ListKeys(ctx)).Keys()), 2000*times) }
	})
	get := func(c bucket) func(*rig) step {
		return func(r *rig) step {
			if c.Metadata != nil {
				r.needs(1)
			}
			keys := 5000 * times
			kv := r.keysOfPrefixes(c, 1, keys, 256)
			return func(i int) {
				k := i * 7919 % keys
				expect(must(kv.Get(ctx, fmt.Sprintf("0.%d", k))).Revision(), uint64(k+1))
			}
		}
	}
	addJetStream("kv-get"+suffix, 4000, 3000, 1, 16, get(bucket{}))
	addJetStream("kv-get-linearizable"+suffix, 0, 3000, 1, 16, get(bucket{Metadata: map[string]string{"midge.reads": "linearizable"}}))
}

// largeStream creates "s" with 100 messages for each prefix s.N, on ten subjects. The prefixes take
// turns.
func (r *rig) largeStream(prefixes int) jetstream.Stream {
	s := r.stream(config{AllowDirect: true}, 0)
	r.fill(100*prefixes, 128, func(i int) string { return fmt.Sprintf("s.%d.%d", i%prefixes, i/prefixes%10) })
	return s
}

// createOnce creates a consumer, checks its number of pending messages, and deletes it.
func createOnce(s jetstream.Stream, filter string, pending int) {
	info := must(s.CreateConsumer(ctx, consumer{FilterSubject: filter, MemoryStorage: true})).CachedInfo()
	expect(info.NumPending, uint64(pending))
	check(s.DeleteConsumer(ctx, info.Name))
}

// readOnce reads the first messages of a temporary consumer, and returns the last of them.
func readOnce(s jetstream.Stream, c consumer, messages int) (last *jetstream.MsgMetadata) {
	c.AckPolicy, c.MemoryStorage = jetstream.AckNonePolicy, true
	reader := must(s.CreateConsumer(ctx, c))
	for m := range must(reader.Fetch(messages)).Messages() {
		last = must(m.Metadata())
	}
	expect(last.Sequence.Consumer, uint64(messages))
	check(s.DeleteConsumer(ctx, last.Consumer))
	return
}

func streamSearchRows(suffix string, times int) {
	prefixes := 300 * times
	search := func(name string, steps int, prepare func(r *rig, s jetstream.Stream) (do func(prefix int))) {
		addJetStream(name+suffix, steps, 0, 1, 1, func(r *rig) step {
			do := prepare(r, r.largeStream(prefixes))
			return func(i int) { do(i * 7 % prefixes) }
		})
	}
	create := func(filter func(prefix int) string, pending int) func(*rig, jetstream.Stream) func(int) {
		return func(_ *rig, s jetstream.Stream) func(int) {
			return func(prefix int) { createOnce(s, filter(prefix), pending) }
		}
	}
	below := func(prefix int) string { return fmt.Sprintf("s.%d.*", prefix) }
	search("consumer-create-prefix", 100, create(below, 100))
	search("consumer-create-suffix", 40, create(func(k int) string { return fmt.Sprintf("s.*.%d", k%10) }, 10*prefixes))
	search("stream-info-prefix", 300, func(_ *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			expect(len(must(s.Info(ctx, jetstream.WithSubjectFilter(below(prefix)))).State.Subjects), 10)
		}
	})
	search("stream-info-subjects", 30/times, func(_ *rig, s jetstream.Stream) func(int) {
		return func(int) {
			expect(len(must(s.Info(ctx, jetstream.WithSubjectFilter("s.>"))).State.Subjects), 10*prefixes)
		}
	})
	search("start-at-sequence", 40, func(_ *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			c := consumer{FilterSubject: below(prefix), DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(50*prefixes + 1)}
			expect(readOnce(s, c, 10).NumPending, 40)
		}
	})
	// It returns a sequence, and the time that selects it.
	timeOf := func(s jetstream.Stream, prefix int) (uint64, time.Time) {
		m := must(s.GetMsg(ctx, uint64(prefix*99+1)))
		return m.Sequence, m.Time
	}
	search("start-at-time", 100, func(_ *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			_, at := timeOf(s, prefix)
			c := consumer{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &at}
			expect(readOnce(s, c, 1).Timestamp.Equal(at), true)
		}
	})
	search("get-at-time", 500, func(r *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			_, at := timeOf(s, prefix)
			m := must(r.nc.Request("$JS.API.DIRECT.GET.s", must(json.Marshal(map[string]any{"start_time": at})), 20*time.Second))
			expect(must(time.Parse(time.RFC3339Nano, m.Header.Get("Nats-Time-Stamp"))).Equal(at), true)
		}
	})
	search("start-at-last", 100, func(_ *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			c := consumer{FilterSubject: below(prefix), DeliverPolicy: jetstream.DeliverLastPolicy}
			expect(readOnce(s, c, 1).Sequence.Stream, uint64(99*prefixes+prefix+1))
		}
	})
	search("last-per-subject", 100, func(_ *rig, s jetstream.Stream) func(int) {
		return func(prefix int) {
			c := consumer{FilterSubject: below(prefix), DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy}
			expect(readOnce(s, c, 10).Sequence.Stream, uint64(99*prefixes+prefix+1))
		}
	})
	search("consumer-update", 60, func(_ *rig, s jetstream.Stream) func(int) {
		must(s.CreateConsumer(ctx, consumer{Durable: "c"}))
		return func(prefix int) {
			expect(must(s.UpdateConsumer(ctx, consumer{Durable: "c", FilterSubject: below(prefix)})).CachedInfo().NumPending, 100)
		}
	})
	search("consumer-reset", 60, func(r *rig, s jetstream.Stream) func(int) {
		must(s.CreateConsumer(ctx, consumer{Durable: "c", FilterSubject: "s.*.3"}))
		return func(prefix int) {
			var reply struct {
				Pending int `json:"num_pending"`
			}
			request := fmt.Appendf(nil, `{"seq":%d}`, prefix%10*10*prefixes+1)
			check(json.Unmarshal(must(r.nc.Request("$JS.API.CONSUMER.RESET.s.c", request, 20*time.Second)).Data, &reply))
			expect(reply.Pending, (10-prefix%10)*prefixes)
		}
	})
	// An operation is the search of 1,000 messages for a text that none has.
	addJetStream("content-search"+suffix, 1, 0, prefixes/10, 1, func(r *rig) step {
		r.needs(1)
		r.largeStream(prefixes)
		return func(int) {
			var reply struct {
				Search struct {
					Searched int
					Last     int `json:"last_seq"`
					End      bool
				}
			}
			searched := 0
			for found := &reply.Search; !found.End; searched += found.Searched {
				m := &nats.Msg{Subject: "$JS.API.STREAM.MSG.GET.s", Data: fmt.Appendf(nil, `{"seq":%d,"next_by_subj":">"}`, found.Last+1), Header: nats.Header{"Midge-Search": {`{"text":"no such text"}`}}}
				check(json.Unmarshal(must(r.nc.RequestMsg(m, 20*time.Second)).Data, &reply))
				expect(found.Searched > 0 || found.End, true)
			}
			expect(searched, 100*prefixes)
		}
	})
}

func objectRows(suffix string, times int) {
	store := func(r *rig) jetstream.ObjectStore {
		return must(r.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "o"}))
	}
	// An operation is 1 MB.
	addJetStream("object-get-large"+suffix, 20/times, 0, 5*times, 1, func(r *rig) step {
		objects, content := store(r), []byte{}
		for k := range 500 * times {
			content = append(content, body(k, 10000)...)
		}
		must(objects.PutBytes(ctx, "large", content))
		return func(int) {
			object := must(objects.Get(ctx, "large"))
			defer object.Close()
			expect(must(io.Copy(io.Discard, object)), int64(len(content)))
		}
	})
	addJetStream("object-list"+suffix, 30/times, 0, 1, 1, func(r *rig) step {
		objects := store(r)
		inParallel(300*times, 16, func(k int) { must(objects.PutBytes(ctx, fmt.Sprintf("o%d", k), body(k, 20000))) })
		return func(int) { expect(len(must(objects.List(ctx))), 300*times) }
	})
}

func deliveryRows(suffix string, times int) {
	// Each step publishes 100 messages. Many workers wait for them, with the same options.
	priority := func(name string, policy jetstream.PriorityPolicy, options func(worker int) []jetstream.PullConsumeOpt) {
		addJetStream(name+suffix, 20, 0, 100, 1, func(r *rig) step {
			c := must(r.stream(config{}, 0).CreateConsumer(ctx, consumer{Durable: "c", PriorityPolicy: policy, PriorityGroups: []string{"g"}}))
			done := make(chan bool, 100)
			for worker := range 20 * times {
				must(c.Consume(func(m jetstream.Msg) { done <- m.Ack() == nil }, append(options(worker), jetstream.PullPriorityGroup("g"))...))
			}
			return func(int) { r.fill(100, 256, subject); await(done, 100) }
		})
	}
	priority("priority-pinned", jetstream.PriorityPolicyPinned, func(int) []jetstream.PullConsumeOpt { return nil })
	priority("priority-overflow", jetstream.PriorityPolicyOverflow, func(worker int) []jetstream.PullConsumeOpt {
		if worker == 0 {
			return nil
		}
		return []jetstream.PullConsumeOpt{jetstream.PullMinPending(10000)}
	})
	priority("priority-levels", jetstream.PriorityPolicyPrioritized, func(worker int) []jetstream.PullConsumeOpt {
		return []jetstream.PullConsumeOpt{jetstream.PullPrioritized(uint8(worker % 10))}
	})
	// The consumer has 1,000 or 10,000 unacknowledged messages.
	addJetStream("consumer-pause"+suffix, 40, 20, 1, 1, func(r *rig) step {
		s := r.stream(config{}, 1000*times)
		c := must(s.CreateConsumer(ctx, consumer{Durable: "c", MaxAckPending: -1, AckWait: time.Hour}))
		expect(count(must(c.Fetch(1000*times)).Messages()), 1000*times)
		return func(int) {
			expect(must(s.PauseConsumer(ctx, "c", time.Now().Add(time.Hour))).Paused, true)
			expect(must(s.ResumeConsumer(ctx, "c")).Paused, false)
		}
	})
	// Each step delivers its messages three times. The worker acknowledges only the last delivery.
	redeliver := func(name string, c consumer, fail func(jetstream.Msg)) {
		messages := 500 * times
		addJetStream(name+suffix, 1, 0, messages, 1, func(r *rig) step {
			s, done := r.stream(config{}, 0), make(chan bool, messages)
			c := c
			c.Durable, c.MaxAckPending, c.MaxDeliver = "c", -1, 3
			must(must(s.CreateConsumer(ctx, c)).Consume(func(m jetstream.Msg) {
				if must(m.Metadata()).NumDelivered < 3 {
					fail(m)
				} else {
					done <- m.Ack() == nil
				}
			}))
			return func(int) { r.fill(messages, 256, subject); await(done, messages) }
		})
	}
	redeliver("redelivery-backoff", consumer{BackOff: []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, time.Minute}}, func(jetstream.Msg) {})
	redeliver("redelivery-nak-delay", consumer{}, func(m jetstream.Msg) { m.NakWithDelay(100 * time.Millisecond) })
}

// In these rows, a stream has many consumers, each with a prefix of its own.
func manyConsumerRows(suffix string, times int) {
	consumers := 100 * times
	create := func(s jetstream.Stream, k int) jetstream.Consumer {
		return must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprintf("c%d", k), FilterSubject: fmt.Sprintf("s.%d.*", k), MemoryStorage: true}))
	}
	many := func(name string, r1, r3 int, retention jetstream.RetentionPolicy, prepare func(*rig, jetstream.Stream) step) {
		addJetStream("many-consumers-"+name+suffix, r1, r3, 1, 1, func(r *rig) step {
			s := r.stream(config{Retention: retention, MaxConsumers: 2 * consumers}, 0)
			inParallel(consumers, 16, func(k int) { create(s, k) })
			r.fill(2*consumers, 256, func(i int) string { return fmt.Sprintf("s.%d.x", i%consumers) })
			return prepare(r, s)
		})
	}
	limits := jetstream.LimitsPolicy
	many("names", 100/times, 100/times, limits, func(_ *rig, s jetstream.Stream) step {
		return func(int) { expect(count(s.ConsumerNames(ctx).Name()), consumers) }
	})
	many("list", 10/times, 10/times, limits, func(_ *rig, s jetstream.Stream) step {
		return func(int) { expect(count(s.ListConsumers(ctx).Info()), consumers) }
	})
	many("stream-info", 200, 200, limits, func(_ *rig, s jetstream.Stream) step {
		return func(int) { expect(must(s.Info(ctx)).State.Consumers, consumers) }
	})
	many("stream-update", 20, 20, limits, func(r *rig, s jetstream.Stream) step {
		c := s.CachedInfo().Config
		return func(i int) {
			c.MaxMsgs = int64(1_000_000 + i)
			expect(must(r.js.UpdateStream(ctx, c)).CachedInfo().Config.MaxMsgs, c.MaxMsgs)
		}
	})
	// Every consumer has a waiting pull request, which it renews after each message.
	many("waiting", 300, 150, limits, func(r *rig, s jetstream.Stream) step {
		got := make(chan *nats.Msg, 2*consumers)
		must(r.nc.ChanSubscribe("got", got))
		pull := func(k, batch int) {
			check(r.nc.PublishRequest(fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.s.c%d", k), "got", fmt.Appendf(nil, `{"batch":%d}`, batch)))
		}
		for k := range consumers {
			pull(k, 3)
			check(receive(got).Ack())
			check(receive(got).Ack())
		}
		return func(i int) {
			k := i * 7 % consumers
			must(r.js.Publish(ctx, fmt.Sprintf("s.%d.x", k), body(i, 256)))
			m := receive(got)
			expect(m.Subject, fmt.Sprintf("s.%d.x", k))
			check(m.Ack())
			pull(k, 1)
		}
	})
	for _, retention := range []jetstream.RetentionPolicy{limits, jetstream.InterestPolicy, jetstream.WorkQueuePolicy} {
		kind := []string{"", "-interest", "-queue"}[retention]
		replicated := 0
		if retention == limits {
			replicated = 20
		}
		steps := 40
		if retention == jetstream.InterestPolicy {
			steps /= times // With 1,000 consumers, nats-server takes about 90 ms for a step.
		}
		many("create-delete"+kind, steps, replicated, retention, func(_ *rig, s jetstream.Stream) step {
			return func(i int) { check(s.DeleteConsumer(ctx, create(s, consumers+i).CachedInfo().Name)) }
		})
		many("job"+kind, 200, 5*replicated, retention, func(r *rig, s jetstream.Stream) step {
			done := work(s, consumer{Durable: "worker", FilterSubject: "s.job.*"}, make(chan bool, 1))
			return func(i int) { must(r.js.Publish(ctx, "s.job.x", body(i, 256))); await(done, 1) }
		})
	}
}
