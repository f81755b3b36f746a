// This file defines the rows for monitoring endpoints and system requests. A row's name consists of
// the request and of what the server has many of.

package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

// A scene gives the servers many of one thing.
type scene struct {
	name    string
	count   int // at the usual size
	prepare func(r *rig, count int)
	probes  []probe
}

// A probe is a row of a scene. Its step sends each request once.
type probe struct {
	name       string
	steps      int // at the usual size
	midgeMajor int // 0 if nats-server has the requests too
	requests   []inquiry
}

// The target of an inquiry is a path on the monitoring port, or a subject with an optional body.
type inquiry struct {
	target  string
	isRight func(response string, count int) bool
}

func ask(target string, isRight func(string, int) bool) []inquiry {
	return []inquiry{{target, isRight}}
}

// lists checks that a text occurs once for each of the many things, up to the size of a page.
func lists(text string, pageSize int) func(string, int) bool {
	return func(response string, count int) bool { return strings.Count(response, text) == min(count, pageSize) }
}

// counts checks that a field has the number of the many things.
func counts(field string) func(string, int) bool {
	return func(response string, count int) bool {
		return strings.Contains(response, fmt.Sprintf("%q:%d,", field, count)) || strings.Contains(response, fmt.Sprintf("%q: %d,", field, count))
	}
}

func has(text string) func(string, int) bool {
	return func(response string, _ int) bool { return strings.Contains(response, text) }
}

const unpaged = 1 << 30

// inquirer returns a function that sends a request. Requests for a subject go to the server that
// r.monitor reads, and $SYS requests wait for the responses of all servers.
func (r *rig) inquirer() func(target string) string {
	address := r.serverWith(metaLeader).Address
	system, user := r.dial("sys:sys@"+address), r.dial(address)
	responses := make(chan *nats.Msg, len(r.servers))
	inbox := must(system.ChanSubscribe(nats.NewInbox(), responses)).Subject
	return func(target string) (all string) {
		subject, body, _ := strings.Cut(target, " ")
		switch {
		case target[0] == '/':
			return r.monitor(target)
		case strings.HasPrefix(target, "$JS."):
			return string(must(user.Request(subject, []byte(body), 20*time.Second)).Data)
		}
		check(system.PublishRequest(subject, inbox, []byte(body)))
		for range r.servers {
			all += string(receive(responses).Data)
		}
		return all
	}
}

// monitored returns the settings for a system account, the account A for clients without
// credentials, and so many tenants t0, t1 and so on, with a user each.
func monitored(tenants int, each string) string {
	var accounts strings.Builder
	for i := range tenants {
		fmt.Fprintf(&accounts, "t%d { users: [{user: t%[1]d, password: t}]\n%s }\n", i, each)
	}
	return fmt.Sprintf(`max_payload: 8MB, system_account: SYS, no_auth_user: a
		accounts { SYS { users: [{user: sys, password: sys}] }
		A { users: [{user: a, password: a}]
		%s }
		%s }
		`, each, &accounts)
}

func (r *rig) startMonitoredJetStream(size, tenants int) {
	settings := monitored(tenants, "jetstream: enabled")
	r.launchJetStream(size, "", settings)
}

// manyQueues creates work queues with a consumer and a message each.
func (r *rig) manyQueues(count int) {
	inParallel(count, 16, func(i int) {
		must(r.create(fmt.Sprint("m", i), config{Retention: jetstream.WorkQueuePolicy}).CreateConsumer(ctx, consumer{Durable: "c"}))
		must(r.js.Publish(ctx, fmt.Sprintf("m%d.x", i), body(i, 256)))
	})
}

func (r *rig) subscribeMany(url, prefix string, count int) {
	nc := r.dial(url)
	for i := range count {
		must(nc.ChanSubscribe(fmt.Sprintf("%s.%d", prefix, i), make(chan *nats.Msg)))
	}
	check(nc.Flush())
}

func (r *rig) awaitResponse(path string, isRight func(string, int) bool, count int) {
	until(path, func() bool { return isRight(r.monitor(path), count) })
}

var (
	healthz   = inquiry{"/healthz", has(`"ok"`)}
	varz      = inquiry{"/varz", has(`"total_connections"`)}
	ping      = inquiry{"$SYS.REQ.SERVER.PING", has(`"statsz"`)}
	loadz     = probe{"loadz", 100, 2, ask("/loadz", has(`"busy"`))}
	diagnosis = inquiry{"/dashboard/cluster", has(`"findings"`)}
)

var connectionScene = scene{"connections", 500, func(r *rig, count int) {
	url := r.start(monitored(0, ""))
	r.login = []nats.Option{nats.UserInfo("sys", "sys")}
	for i := range count - 1 { // The inquirer adds one.
		r.subscribeMany(url, fmt.Sprint("s.", i), 1)
	}
}, []probe{
	{"varz", 500, 0, []inquiry{varz}},
	{"accstatz", 500, 0, ask("/accstatz", counts("conns"))},
	{"connz", 20, 0, ask("/connz?acc=A&subs=1&sort=subs", lists(`"cid"`, 1024))},
	{"subsz", 20, 0, ask("/subsz?acc=A&subs=1&limit=400", lists(`"subject"`, 400))},
	{"ping", 500, 0, []inquiry{ping}},
	{"ping-connz", 20, 0, ask(`$SYS.REQ.SERVER.PING.CONNZ {"acc":"A"}`, lists(`"cid"`, 1024))},
	{"small-requests", 100, 0, []inquiry{
		healthz, {"/", has("<html")}, {"/subsz", has(`"num_cache"`)}, {"/accountz?acc=A", counts("client_connections")},
		{"/routez", has(`"num_routes"`)}, {"/leafz", has(`"leafnodes"`)}, {"/gatewayz", has(`"server_id"`)}, {"/ipqueuesz", has("{")},
		{"$SYS.REQ.SERVER.PING.IDZ", has(`"n0"`)}, {"$SYS.REQ.SERVER.PING.VARZ", varz.isRight}, {"$SYS.REQ.SERVER.PING.HEALTHZ", healthz.isRight},
		{"$SYS.REQ.ACCOUNT.A.STATZ", counts("conns")}, {"$SYS.REQ.ACCOUNT.A.CONNS", counts("conns")},
		{"$SYS.REQ.ACCOUNT.A.INFO", counts("client_connections")}, {"$SYS.REQ.USER.INFO", has(`"sys"`)},
	}},
	loadz,
	{"metrics", 50, 1, ask("/metrics", has("gnatsd_varz_connections"))},
	{"dashboard", 30, 1, []inquiry{diagnosis, {"/dashboard/connections?account=A", lists(`"cid"`, 50)}, {"/dashboard/history", has(`"samples"`)}}},
}}

func queueScene(size, count int, more ...probe) scene {
	return scene{fmt.Sprint("queues-r", size), count, func(r *rig, count int) {
		r.startMonitoredJetStream(size, 0)
		r.manyQueues(count)
		until("the replicas", r.serverWith(metaLeader).IsHealthy)
	}, append(more,
		probe{"jsz", 20, 0, ask("/jsz?consumers=1&config=1", lists(`"stream_name"`, unpaged))},
		probe{"stream-list", 120, 0, ask("$JS.API.STREAM.LIST", lists(`"created"`, 256))},
		probe{"small-requests", 120, 0, []inquiry{
			healthz, varz, ping, {"/jsz", counts("streams")}, {"$JS.API.STREAM.NAMES", lists(`"m`, 1024)},
			{`$JS.API.STREAM.NAMES {"subject":"m7.x"}`, has(`["m7"]`)},
		}},
		probe{"metrics", 20, 1, ask("/metrics", lists("\njetstream_consumer_num_pending{", 1000))},
		probe{"dashboard", 20, 1, []inquiry{diagnosis, {"/dashboard/streams?sort=bytes", counts("total")}}},
	)}
}

var consumerScene = scene{"consumers-r1", 100, func(r *rig, count int) {
	r.startMonitoredJetStream(1, 0)
	s := r.stream(config{}, 1000)
	inParallel(count, 16, func(i int) {
		must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprint("c", i), FilterSubject: fmt.Sprintf("s.%d.*", i%100)}))
	})
}, []probe{
	{"jsz", 20, 0, ask("/jsz?consumers=1&config=1", lists(`"stream_name"`, unpaged))},
	{"consumer-list", 80, 0, ask("$JS.API.CONSUMER.LIST.s", lists(`"stream_name"`, 256))},
	{"small-requests", 120, 0, []inquiry{healthz, {"/jsz", counts("consumers")}, {"$JS.API.CONSUMER.NAMES.s", counts("total")}, {"$JS.API.INFO", counts("consumers")}}},
	{"metrics", 20, 1, ask("/metrics", lists("\njetstream_consumer_num_pending{", 1000))},
	{"dashboard", 20, 1, []inquiry{diagnosis, {"/dashboard/stream?account=A&name=s", has(`"c1"`)}}},
}}

// Each tenant has a connection and a stream.
var accountScene = scene{"accounts-r1", 100, func(r *rig, count int) {
	r.startMonitoredJetStream(1, count)
	for i := range count {
		js := must(jetstream.New(r.dial(fmt.Sprintf("t%d:t@%s", i, r.servers[0].Address))))
		must(js.CreateStream(ctx, config{Name: "s", Storage: jetstream.MemoryStorage}))
	}
}, []probe{
	{"accstatz", 80, 0, ask("/accstatz", func(response string, count int) bool { return strings.Count(response, `"acc"`) == count+2 })},
	{"jsz", 40, 0, ask("/jsz?accounts=1&streams=1", lists(`"stream_detail"`, 1024))},
	{"account-connz", 500, 0, ask("$SYS.REQ.ACCOUNT.t7.CONNZ", lists(`"cid"`, 1))},
	{"account-subsz", 500, 0, ask("$SYS.REQ.ACCOUNT.t7.SUBSZ", has(`"subscriptions_list"`))},
	{"small-requests", 120, 0, []inquiry{
		healthz, varz, ping, {"/accountz", has(`"t7"`)}, {"/subsz", has(`"num_cache"`)}, {"/jsz?acc=t7", counts("streams")},
		{"$SYS.REQ.ACCOUNT.t7.JSZ", has(`"t7"`)}, {"$SYS.REQ.ACCOUNT.t7.CONNZ", lists(`"cid"`, 1)}, {"$SYS.REQ.ACCOUNT.t7.SUBSZ", has(`"num_cache"`)},
	}},
	{"metrics", 20, 1, ask("/metrics", lists("\njetstream_stream_total_messages{", 1000))},
	{"dashboard", 20, 1, []inquiry{diagnosis, {"/dashboard/accounts", lists(`"acc"`, 50)}}},
}}

// In a link scene, the second server has the subscriptions.
func linkScene(name, path string, configs func(a, b string) []string) scene {
	// Midge 1 repeats one subject.
	hasAll := func(response string, count int) bool { return strings.Count(response, `"s.`) >= count }
	return scene{"subscriptions", 1000, func(r *rig, count int) {
		settings := configs(launcher.FreeAddress(), launcher.FreeAddress())
		r.start(monitored(0, "")+settings[0], monitored(0, "")+settings[1])
		r.subscribeMany(r.servers[1].Address, "s", count)
		r.awaitResponse(path, hasAll, count)
	}, []probe{{name, 80, 0, ask(path, hasAll)}}}
}

func linkScenes() []scene {
	return []scene{
		linkScene("routez", "/routez?subs=1", func(a, b string) []string {
			block := `cluster { name: c, listen: %s, routes: ["nats://%s"] }`
			return []string{fmt.Sprintf(block, a, b), fmt.Sprintf(block, b, a)}
		}),
		linkScene("leafz", "/leafz?subs=1", func(a, _ string) []string {
			return []string{fmt.Sprintf("leafnodes { listen: %s }", a), fmt.Sprintf(`leafnodes { remotes: [{url: "nats://a:a@%s", account: A}] }`, a)}
		}),
		linkScene("gatewayz", "/gatewayz?acc_name=A&subs=1", func(a, b string) []string {
			block := `gateway { name: %s, listen: %s, gateways: [{name: %s, url: "nats://%s"}] }`
			return []string{fmt.Sprintf(block, "a", a, "b", b), fmt.Sprintf(block, "b", b, "a", a)}
		}),
	}
}

// Each tenant has a leaf node connection, and all of these come from one server.
var leafScene = scene{"leafnodes", 50, func(r *rig, count int) {
	hub, remotes := launcher.FreeAddress(), ""
	for i := range count {
		remotes += fmt.Sprintf("{url: \"nats://t%d:t@%s\", account: t%[1]d, compression: off, first_info_timeout: 10s}\n", i, hub)
	}
	r.start(monitored(count, "")+fmt.Sprintf("leafnodes { listen: %s, compression: off, authorization { timeout: 10 } }", hub), monitored(count, "")+fmt.Sprintf("leafnodes { remotes: [%s] }", remotes))
	r.awaitResponse("/leafz", counts("leafnodes"), count)
}, []probe{
	{"leafz", 200, 0, ask("/leafz", lists(`"is_spoke"`, unpaged))},
	{"small-requests", 120, 0, []inquiry{{"/varz", counts("leafnodes")}, {"/leafz?acc=t7", lists(`"is_spoke"`, 1)}, {"/accountz?acc=t7", has(`"t7"`)}}},
}}

// nats.js requests the account's information whenever it starts.
var clusterScene = scene{"streams-r3", 100, func(r *rig, count int) {
	r.startMonitoredJetStream(3, 0)
	inParallel(count, 16, func(i int) {
		must(r.js.CreateStream(ctx, config{Name: fmt.Sprint("m", i), Storage: jetstream.MemoryStorage}))
	})
}, []probe{{"account-info", 200, 0, ask("$JS.API.INFO", counts("streams"))}}}

// The stream is at its limit, and each consumer has one message at its end and no client.
var absentReaderScene = scene{"absent-readers-r1", 50, func(r *rig, count int) {
	r.startMonitoredJetStream(1, 0)
	messages := 400 * count
	s := r.stream(config{MaxMsgs: int64(messages)}, 0)
	inParallel(count, 16, func(i int) {
		must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprint("c", i), FilterSubject: fmt.Sprint("s.*.tenant", i)}))
	})
	r.fill(messages, 1, func(i int) string { return fmt.Sprintf("s.d%d.other", i%(messages/10)) })
	r.fill(count, 1, func(i int) string { return fmt.Sprint("s.d1.tenant", i) })
}, []probe{{"metrics", 20, 1, ask("/metrics", lists("\njetstream_consumer_num_pending{", unpaged))}}}

// Each of ten fair consumers has so many waiting keys, and one job in flight.
var fairScene = scene{"fair-keys-r1", 1000, func(r *rig, count int) {
	r.startMonitoredJetStream(1, 0)
	s := r.stream(config{}, 0)
	r.fill(2*count, 16, func(i int) string { return fmt.Sprint("s.", i%count) })
	for i := range 10 {
		c := must(s.CreateConsumer(ctx, consumer{Durable: fmt.Sprint("c", i), AckWait: time.Hour, Metadata: fairByTenant()}))
		must(c.Next())
		until("the keys", func() bool { return must(c.Info(ctx)).Config.Metadata["midge.fair.waiting_keys"] == fmt.Sprint(count) })
	}
}, []probe{
	{"consumer-info", 200, 3, ask("$JS.API.CONSUMER.INFO.s.c1", counts("waiting_keys"))},
	{"jsz", 40, 3, ask("/jsz?consumers=1", has(`"oldest_unfinished"`))},
	{"metrics", 40, 3, ask("/metrics", lists("\nmidge_consumer_fair_key_waiting_messages{", 100))},
	{"dashboard", 40, 3, []inquiry{diagnosis, {"/dashboard/stream?account=A&name=s", has(`"c1"`)}}},
}}

func scenes() []scene {
	return append(linkScenes(), connectionScene, consumerScene, accountScene, leafScene, clusterScene, absentReaderScene, fairScene,
		queueScene(1, 100, loadz, probe{"ping-jsz", 80, 0, ask(`$SYS.REQ.SERVER.PING.JSZ {"streams":true}`, lists(`"first_seq"`, unpaged))}),
		queueScene(3, 20, probe{"raftz", 50, 0, ask("/raftz", has(`"_meta_"`))}))
}

func monitoringRows() {
	for _, s := range scenes() {
		for _, p := range s.probes {
			bothSizes(func(suffix string, times int) {
				// The larger size has half the steps, because many requests cost ten times as much there.
				add(p.name+"-"+s.name+suffix, p.steps/min(times, 2), 1, 1, func(r *rig) step {
					r.needs(p.midgeMajor)
					count := s.count * times
					s.prepare(r, count)
					send := r.inquirer()
					return func(int) {
						for _, request := range p.requests {
							if response := send(request.target); !request.isRight(response, count) {
								panic(fmt.Sprintf("%s returned %.600s", request.target, response))
							}
						}
					}
				})
			})
		}
	}
}
