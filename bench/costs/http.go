// This file defines the rows for the HTTP gateway, which nats-server does not have.

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

// A gateway is a rig's server with an HTTP gateway, and a caller that keeps its connections.
type gateway struct {
	*rig
	url    string
	caller *http.Client
}

func (r *rig) startGateway() *gateway {
	r.needs(1)
	at := launcher.FreeAddress()
	r.launch(1, func(_ int, s *launcher.Server) error {
		return r.servers.Launch(s, *options[r.side], fmt.Sprintf("http_gateway { listen: %q }", at))
	})
	r.assignRoles()
	return &gateway{r, "http://" + at + "/v1/", &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16, ResponseHeaderTimeout: 20 * time.Second}}}
}

// open sends a request with headers that are given as names and values, and checks its status.
func (g *gateway) open(status int, method, path string, content []byte, headers ...string) io.ReadCloser {
	request := must(http.NewRequest(method, g.url+path, bytes.NewReader(content)))
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response := must(g.caller.Do(request))
	if response.StatusCode != status {
		panic(fmt.Sprint(method, " ", path, ": ", response.Status, " ", string(must(io.ReadAll(response.Body)))))
	}
	return response.Body
}

func (g *gateway) call(status int, method, path string, content []byte, headers ...string) []byte {
	response := g.open(status, method, path, content, headers...)
	defer response.Close()
	return must(io.ReadAll(response))
}

// follow sends the data of the events with this name to a channel, until the caller closes the
// result or the server stops.
func (g *gateway) follow(path, event string, to chan<- []byte) io.Closer {
	response := g.open(200, "GET", path, nil)
	go func() {
		isWanted := false
		for lines := bufio.NewScanner(response); lines.Scan(); {
			if name, found := strings.CutPrefix(lines.Text(), "event: "); found {
				isWanted = name == event
			} else if data, found := strings.CutPrefix(lines.Text(), "data: "); found && isWanted {
				to <- []byte(data)
			}
		}
	}()
	return response
}

// An httpMessage is a message or an entry of a bucket in a response.
type httpMessage struct {
	Data, Value []byte
	Seq         int
	Ack         string
}

func fromJSON[T any](data []byte) (value T) {
	check(json.Unmarshal(data, &value))
	return value
}

func expectBytes(got, want []byte) { expect(bytes.Equal(got, want), true) }

// putObjects stores the objects "f0", "f1" and so on in the bucket "o".
func (r *rig) putObjects(count, size int) jetstream.ObjectStore {
	store := must(r.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "o"}))
	inParallel(count, 8, func(i int) { must(store.PutBytes(ctx, fmt.Sprint("f", i), body(i, size))) })
	return store
}

// downloadSmall compares a download with what nats-server needs to return the object's two
// messages, its info and its only chunk, to a NATS client.
func downloadSmall(objects int) func(*rig) step {
	const size = 10000
	return func(r *rig) step {
		if r.midgeMajor() > 0 {
			g := r.startGateway()
			r.putObjects(objects, size)
			return func(i int) {
				expectBytes(g.call(200, "GET", fmt.Sprint("obj/o/f", i%objects), nil), body(i%objects, size))
			}
		}
		r.startJetStream(1, "")
		s := r.stream(config{}, 0)
		r.fill(objects, 250, func(i int) string { return fmt.Sprint("s.info.", i) })
		r.fill(objects, size, func(i int) string { return fmt.Sprint("s.chunk.", i) })
		return func(i int) {
			must(s.GetLastMsgForSubject(ctx, fmt.Sprint("s.info.", i%objects)))
			expectBytes(must(s.GetLastMsgForSubject(ctx, fmt.Sprint("s.chunk.", i%objects))).Data, body(i%objects, size))
		}
	}
}

type addHTTP = func(name string, steps, size, concurrency int, prepare func(*gateway) step)

func httpRows() {
	bothSizes(func(suffix string, times int) {
		addGateway := func(name string, steps, size, concurrency int, prepare func(*gateway) step) {
			add("http-"+name+suffix, steps, size, concurrency, func(r *rig) step { return prepare(r.startGateway()) })
		}
		httpCoreRows(addGateway, times)
		httpStreamRows(addGateway, times)
		httpJobRows(addGateway, times)
		httpBucketRows(addGateway, times)
		httpObjectRows(addGateway, times)
		add("http-download-small"+suffix, 1000, 1, 1, downloadSmall(100*times))
	})
}

func httpCoreRows(add addHTTP, times int) {
	// The size is that of a message.
	size := 256 * times
	add("publish", 1000, 1, 1, func(g *gateway) step {
		got := make(chan *nats.Msg, 1)
		must(g.nc.ChanSubscribe("s.>", got))
		check(g.nc.Flush())
		return func(i int) {
			g.call(200, "PUT", "nats/subjects/"+subject(i), body(i, size))
			expectBytes(receive(got).Data, body(i, size))
		}
	})
	add("request", 1000, 1, 8, func(g *gateway) step {
		must(g.nc.Subscribe("s.>", func(m *nats.Msg) { m.Respond(m.Data) }))
		check(g.nc.Flush())
		return func(i int) {
			expectBytes(g.call(200, "POST", "nats/subjects/"+subject(i), body(i, size)), body(i, size))
		}
	})
	// The size is the number of event streams. An operation is an event.
	readers := 10 * times
	add("subscribe", 100/times, 10*readers, 1, func(g *gateway) step {
		got := make(chan []byte, 10*readers)
		inParallel(readers, 8, func(int) { g.follow("nats/subjects/s.%3E", "msg", got) })
		return func(i int) {
			for k := range 10 {
				check(g.nc.Publish(subject(k), body(i, 256)))
			}
			for range 10 * readers {
				expectBytes(fromJSON[httpMessage](receive(got)).Data, body(i, 256))
			}
		}
	})
	add("open-events", 200, 1, 1, func(g *gateway) step {
		inParallel(5*readers, 8, func(k int) { g.follow(fmt.Sprint("nats/subjects/idle.", k), "msg", nil) })
		return func(i int) {
			got := make(chan []byte, 1)
			defer g.follow(fmt.Sprint("nats/subjects/s.", i), "msg", got).Close()
			check(g.nc.Publish(fmt.Sprint("s.", i), body(i, 256)))
			expectBytes(fromJSON[httpMessage](receive(got)).Data, body(i, 256))
		}
	})
}

func httpStreamRows(add addHTTP, times int) {
	// The size is that of a message.
	store := func(size int, headers func(i int) []string) func(*gateway) step {
		return func(g *gateway) step {
			g.stream(config{}, 0)
			return func(i int) {
				ack := fromJSON[jetstream.PubAck](g.call(201, "POST", "streams/s/messages/"+subject(i), body(i, size), headers(i)...))
				expect(ack.Sequence > 0 && !ack.Duplicate, true)
			}
		}
	}
	add("store", 1000, 1, 8, store(256*times, func(int) []string { return nil }))
	add("webhook", 500, 1, 8, store(4096*times, func(i int) []string {
		return []string{"Content-Type", "application/json", "X-GitHub-Event", "push", "X-GitHub-Delivery", fmt.Sprintf("%036d", i), "X-Hub-Signature-256", fmt.Sprintf("sha256=%064x", i)}
	}))
	// The size is the number of messages in a response. An operation is a message.
	stored := 2000 * times
	add("replay", 10/times, stored, 1, func(g *gateway) step {
		g.stream(config{}, stored)
		return func(int) {
			got := make(chan []byte, 1000)
			defer g.follow("streams/s/messages?from=all", "msg", got).Close()
			for k := range stored {
				expectBytes(fromJSON[httpMessage](receive(got)).Data, body(k, 256))
			}
		}
	})
	batch := 10 * times
	add("fetch-ack", 100/times, batch, 1, func(g *gateway) step {
		must(g.stream(config{}, g.total*batch).CreateConsumer(ctx, consumer{Durable: "c"}))
		return func(i int) {
			fetched := fromJSON[[]httpMessage](g.call(200, "POST", fmt.Sprint("streams/s/consumers/c/fetch?batch=", batch), nil))
			expect(len(fetched), batch)
			inParallel(batch, 8, func(k int) {
				expect(fetched[k].Seq, i*batch+k+1)
				g.call(200, "POST", "acks/"+fetched[k].Ack, nil)
			})
		}
	})
}

// The size is the number of jobs in a fetch. An operation is a job.
func httpJobRows(add addHTTP, times int) {
	batch := 10 * times
	// settle fetches a batch, and responds to each job with the action.
	settle := func(g *gateway, action string) {
		fetched := fromJSON[[]httpMessage](g.call(200, "POST", fmt.Sprint("streams/s/consumers/c/fetch?batch=", batch), nil))
		expect(len(fetched), batch)
		inParallel(batch, 8, func(k int) { g.call(200, "POST", "acks/"+fetched[k].Ack+"?action="+action, nil) })
	}
	add("fair-fetch-ack", 100/times, batch, 1, func(g *gateway) step {
		s, jobs := g.stream(config{}, 0), g.total*batch
		g.fill(jobs, 256, func(i int) string { return fmt.Sprint("s.", i*100/jobs) })
		must(s.CreateConsumer(ctx, consumer{Durable: "c", Metadata: fairByTenant()}))
		return func(int) { settle(g, "ack") }
	})
	// Each job waits for its backoff, which outlasts the row.
	add("retry-nak", 100/times, batch, 1, func(g *gateway) step {
		g.needs(3)
		jobs := g.total * batch
		c := must(g.stream(config{}, jobs).CreateConsumer(ctx, consumer{Durable: "c", AckWait: time.Hour, MaxDeliver: 3, MaxAckPending: jobs, Metadata: retrySettings()}))
		return func(i int) {
			if settle(g, "nak"); i == g.total-1 {
				expect(must(c.Info(ctx)).NumAckPending, jobs)
			}
		}
	})
}

func httpBucketRows(add addHTTP, times int) {
	// The size is the number of keys.
	keys := 1000 * times
	addBucket := func(name string, steps, size, concurrency int, do func(g *gateway, i int)) {
		add(name, steps, size, concurrency, func(g *gateway) step {
			g.bucket(jetstream.KeyValueConfig{}, keys, keys)
			return func(i int) { do(g, i) }
		})
	}
	addBucket("kv-get", 1500, 1, 8, func(g *gateway, i int) {
		expectBytes(g.call(200, "GET", fmt.Sprint("kv/b/k.", i*7%keys), nil), body(i*7%keys, 256))
	})
	addBucket("kv-put", 1000, 1, 8, func(g *gateway, i int) {
		expect(fromJSON[int](g.call(201, "PUT", fmt.Sprint("kv/b/k.", i*7%keys), body(i, 256))) > keys, true)
	})
	addBucket("kv-create-delete", 400, 1, 8, func(g *gateway, i int) {
		revision := g.call(201, "POST", fmt.Sprint("kv/b/new.", i), body(i, 256))
		g.call(200, "DELETE", fmt.Sprint("kv/b/new.", i), nil, "If-Match", fmt.Sprintf(`"%s"`, revision))
	})
	addBucket("kv-keys", 10/times, keys, 1, func(g *gateway, _ int) {
		expect(len(fromJSON[[]string](g.call(200, "GET", "kvm/buckets/b/keys", nil))), keys)
	})
	// The size is the number of watchers. An operation is an event.
	watchers := 10 * times
	add("kv-watch", 200/times, watchers, 1, func(g *gateway) step {
		kv, got := g.bucket(jetstream.KeyValueConfig{}, 0, 0), make(chan []byte, watchers)
		inParallel(watchers, 8, func(int) { g.follow("kvm/buckets/b/watch", "update", got) })
		return func(i int) {
			must(kv.Put(ctx, fmt.Sprint("k.", i%10), body(i, 256)))
			for range watchers {
				expectBytes(fromJSON[httpMessage](receive(got)).Value, body(i, 256))
			}
		}
	})
	// The size is the number of buckets. An operation is a listed bucket.
	buckets := 20 * times
	add("buckets", 100/times, buckets, 1, func(g *gateway) step {
		inParallel(buckets, 8, func(k int) { g.call(200, "POST", fmt.Sprint("kvm/buckets/b", k), nil) })
		return func(int) { expect(len(fromJSON[[]any](g.call(200, "GET", "kvm/buckets", nil))), buckets) }
	})
}

func httpObjectRows(add addHTTP, times int) {
	// The size is the number of objects.
	add("upload-small", 100, 1, 1, func(g *gateway) step {
		g.putObjects(100*times, 10000)
		return func(i int) { g.call(201, "PUT", fmt.Sprint("obj/o/f", i%100), body(i, 10000)) }
	})
	// The size is that of an object. An operation is 100 kB.
	size := 500_000 * times
	add("upload", 30/times, 5*times, 1, func(g *gateway) step {
		store := g.putObjects(0, 0)
		return func(i int) {
			g.call(201, "PUT", "obj/o/f", body(i, size))
			expect(must(store.GetInfo(ctx, "f")).Size, uint64(size))
		}
	})
	add("download", 50/times, 5*times, 1, func(g *gateway) step {
		g.putObjects(3, size)
		return func(i int) { expectBytes(g.call(200, "GET", fmt.Sprint("obj/o/f", i%3), nil), body(i%3, size)) }
	})
	// An operation is a range of 10 kB.
	add("download-range", 100, 1, 1, func(g *gateway) step {
		g.putObjects(1, size)
		return func(i int) {
			from := i * 77777 % (size - 10000)
			expectBytes(g.call(206, "GET", "obj/o/f0", nil, "Range", fmt.Sprintf("bytes=%d-%d", from, from+9999)), body(0, size)[from:][:10000])
		}
	})
}
