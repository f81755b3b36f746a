// This file defines the rows for buckets, objects and gets.

package main

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func readRows() {
	type bucket = jetstream.KeyValueConfig
	addJetStream("kv-put", 1000, 500, 1, 8, func(r *rig) step {
		kv := r.bucket(bucket{}, 1000, 1000)
		return func(i int) { must(kv.Put(ctx, fmt.Sprintf("k.%d", i*7%1000), body(i, 256))) }
	})
	addJetStream("kv-create-delete", 300, 150, 1, 8, func(r *rig) step {
		kv := r.bucket(bucket{}, 0, 0)
		return func(i int) {
			must(kv.Create(ctx, fmt.Sprintf("k.%d", i), body(i, 256)))
			check(kv.Delete(ctx, fmt.Sprintf("k.%d", i)))
		}
	})
	addJetStream("kv-ttl", 3000, 0, 1, 8, func(r *rig) step {
		kv := r.bucket(bucket{LimitMarkerTTL: time.Second}, 0, 0)
		return func(i int) {
			must(kv.Create(ctx, fmt.Sprintf("k.%d", i), body(i, 256), jetstream.KeyTTL(time.Second)))
			if i%3000 == 2999 {
				time.Sleep(time.Second)
				until("the expiry", func() bool { _, err := kv.Get(ctx, fmt.Sprintf("k.%d", i)); return err == jetstream.ErrKeyNotFound })
			}
		}
	})
	addJetStream("kv-keys", 5, 0, 1, 1, func(r *rig) step {
		kv := r.bucket(bucket{History: 5}, 6000, 2000)
		return func(int) { expect(len(must(kv.Keys(ctx))), 2000) }
	})
	addJetStream("kv-history", 100, 40, 1, 1, func(r *rig) step {
		kv := r.bucket(bucket{History: 5}, 5000, 1000)
		return func(i int) { expect(len(must(kv.History(ctx, fmt.Sprintf("k.%d", i%1000)))), 5) }
	})
	// 100 watchers, each of one key or each of all keys.
	for _, keys := range []int{100, 1} {
		addJetStream(map[int]string{100: "kv-watch-own", 1: "kv-watch-shared"}[keys], 60+2*keys, 30+keys, 1, 1, func(r *rig) step {
			kv, watchers := r.bucket(bucket{}, 0, 0), make([]jetstream.KeyWatcher, 100)
			inParallel(100, 8, func(k int) { watchers[k] = must(kv.Watch(ctx, fmt.Sprintf("k.%d", k%keys), jetstream.UpdatesOnly())) })
			return func(i int) {
				revision := must(kv.Put(ctx, fmt.Sprintf("k.%d", i%keys), body(i, 256)))
				for k := i % keys; k < 100; k += keys {
					expect(receive(watchers[k].Updates()).Revision(), revision)
				}
			}
		})
	}
	addJetStream("object-small", 40, 0, 1, 1, func(r *rig) step {
		store := must(r.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "o"}))
		return func(i int) {
			must(store.PutBytes(ctx, fmt.Sprintf("o%d", i%20), body(i, 20000)))
			expect(len(must(store.GetBytes(ctx, fmt.Sprintf("o%d", i%20)))), 20000)
		}
	})
	// 30,000 subjects of the form s.0-299.0-99.
	get := func(name string, steps int, direct bool, do func(r *rig, s jetstream.Stream, i int)) {
		addJetStream(name, steps, 0, 1, 16, func(r *rig) step {
			s := r.stream(config{AllowDirect: direct}, 0)
			r.fill(30000, 256, func(i int) string { return fmt.Sprintf("s.%d.%d", i/100, i%100) })
			return func(i int) { do(r, s, i*7%300) }
		})
	}
	get("get-by-api", 1500, false, func(_ *rig, s jetstream.Stream, i int) {
		expect(must(s.GetMsg(ctx, uint64(i*100+1))).Subject, fmt.Sprintf("s.%d.0", i))
	})
	get("get-wildcard-last", 500, true, func(_ *rig, s jetstream.Stream, i int) {
		expect(must(s.GetLastMsgForSubject(ctx, fmt.Sprintf("s.%d.*", i))).Subject, fmt.Sprintf("s.%d.99", i))
	})
	get("get-wildcard-next", 500, true, func(_ *rig, s jetstream.Stream, i int) {
		expect(must(s.GetMsg(ctx, 1, jetstream.WithGetMsgSubject(fmt.Sprintf("s.%d.*", i)))).Subject, fmt.Sprintf("s.%d.0", i))
	})
	for _, batch := range [][2]string{{"get-batch", `{"seq":1,"batch":100,"next_by_subj":"s.%d.*"}`}, {"get-multi-last", `{"multi_last":["s.%d.*"]}`}} {
		get(batch[0], 100, true, func(r *rig, _ jetstream.Stream, i int) {
			messages, _ := r.chunks(func(inbox string) {
				check(r.nc.PublishRequest("$JS.API.DIRECT.GET.s", inbox, []byte(fmt.Sprintf(batch[1], i))))
			})
			expect(messages, 100)
		})
	}
}
