// This file defines the rows for features of core NATS: mappings, tracing, logins and events.

package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

const burstSize = 50

// subscribeMany subscribes count times, and ignores the messages. The subject and the queue group
// may contain a %d.
func subscribeMany(nc *nats.Conn, count int, subject, queue string) (all []*nats.Subscription) {
	for i := range count {
		numbered := strings.NewReplacer("%d", fmt.Sprint(i))
		all = append(all, must(nc.ChanQueueSubscribe(numbered.Replace(subject), numbered.Replace(queue), make(chan *nats.Msg, 1))))
	}
	check(nc.FlushTimeout(time.Minute))
	return
}

// collect subscribes count times, and returns the messages of all these subscriptions.
func collect(nc *nats.Conn, count int, subject string) <-chan *nats.Msg {
	got := make(chan *nats.Msg, 1<<16)
	for range count {
		must(nc.ChanSubscribe(subject, got))
	}
	check(nc.Flush())
	return got
}

func traced(receivers int) func(*rig) step {
	return func(r *rig) step {
		url := r.start("")
		nc := r.dial(url)
		traces, got := collect(nc, 1, "trace"), collect(r.dial(url), receivers, "s.*")
		return func(i int) {
			for k := range burstSize {
				check(nc.PublishMsg(&nats.Msg{Subject: "s.x", Data: body(i+k, 256), Header: nats.Header{"Nats-Trace-Dest": {"trace"}}}))
			}
			for range burstSize {
				expect(strings.Count(string(receive(traces).Data), `"eg"`), receivers)
				for range receivers {
					expect(len(receive(got).Data), 256)
				}
			}
		}
	}
}

// weightedMapping splits subjects between two versions of a service. The last token of a source and
// of its destinations is a literal or a wildcard.
func weightedMapping(mappings int, last, mappedLast string) func(*rig) step {
	return func(r *rig) step {
		rule := "s.%[1]d." + last + `: [{destination: "v1.%[1]d.` + mappedLast + `", weight: 80%%}, {destination: "v2.%[1]d.` + mappedLast + `", weight: 20%%}]`
		url := r.start("mappings {\n" + lines(mappings, rule) + "}")
		nc, got := r.dial(url), collect(r.dial(url), 1, "*.*.x")
		return func(i int) {
			for k := range 4 * burstSize {
				check(nc.Publish(fmt.Sprint("s.", k%mappings, ".x"), body(i+k, 256)))
			}
			versions := map[string]bool{}
			for k := range 4 * burstSize {
				version, number, _ := strings.Cut(receive(got).Subject, ".")
				expect(number, fmt.Sprint(k%mappings, ".x"))
				versions[version] = true
			}
			expect(len(versions) == 2 && versions["v1"] && versions["v2"], true)
		}
	}
}

func noResponders(subscriptions int) func(*rig) step {
	return func(r *rig) step {
		nc := r.dial(r.start(""))
		subscribeMany(nc, subscriptions, "other.%d", "")
		return func(i int) {
			_, err := nc.Request(fmt.Sprint("s.", i), body(i, 256), 10*time.Second)
			expect(err, nats.ErrNoResponders)
		}
	}
}

// fanOut's operation is one delivery.
func fanOut(connections int) func(*rig) step {
	return func(r *rig) step {
		url, got := r.start(""), make(chan *nats.Msg, 10*connections)
		for range connections {
			nc := r.dial(url)
			must(nc.ChanSubscribe("s.*", got))
			check(nc.Flush())
		}
		nc := r.dial(url)
		return func(i int) {
			for range 10 {
				check(nc.Publish("s.x", body(i, 256)))
			}
			for range 10 * connections {
				expect(string(receive(got).Data), string(body(i, 256)))
			}
		}
	}
}

// publishToGroups's operation is one delivery.
func publishToGroups(groups int) func(*rig) step {
	return func(r *rig) step {
		url, got := r.start(""), make(chan *nats.Msg, groups)
		nc, members := r.dial(url), r.dial(url)
		for i := range groups {
			must(members.ChanQueueSubscribe("s", fmt.Sprint("q", i), got))
		}
		check(members.Flush())
		return func(i int) {
			// A new member makes the server match the subject again.
			must(members.ChanQueueSubscribe("s", "q0", got))
			check(members.Flush())
			check(nc.Publish("s", body(i, 16)))
			for range groups {
				expect(string(receive(got).Data), string(body(i, 16)))
			}
		}
	}
}

// hashOfP is the bcrypt hash of the password "p", at the lowest cost.
const hashOfP = "$2a$04$vuRfdatMH/Ff7W2Fw3935u75lFIUnXm7SAdS/AmhsWJAkpWrJjv42"

func bcryptLogin(users int) func(*rig) step {
	return func(r *rig) step {
		url := r.start("authorization { timeout: 10, users: [" + lines(users, `{user: u%d, password: "`+hashOfP+`"}`) + "] }")
		r.login = []nats.Option{nats.UserInfo("u0", "p")}
		return func(i int) {
			must(nats.Connect(fmt.Sprintf("u%d:p@%s", i%users, url), nats.Timeout(10*time.Second))).Close()
		}
	}
}

// rateLimited stays below the limit, so it measures the accounting.
func rateLimited(publishers int) func(*rig) step {
	return func(r *rig) step {
		r.needs(2)
		url := r.start("rate_limit { messages: 10000000, per_account { messages: 10000000 } }")
		got, senders := collect(r.dial(url), 1, "s"), []*nats.Conn{}
		for range publishers {
			senders = append(senders, r.dial(url))
		}
		return func(i int) {
			for range burstSize {
				check(senders[i%publishers].Publish("s", body(i, 256)))
			}
			for range burstSize {
				expect(string(receive(got).Data), string(body(i, 256)))
			}
		}
	}
}

func serviceLatency(importers int) func(*rig) step {
	return func(r *rig) step {
		url := r.start(systemAccount + `E { users: [{user: e, password: e}], exports: [{service: api, latency: {sampling: 100, subject: latency}}] }
			` + lines(importers, "I%[1]d { users: [{user: i%[1]d, password: p}], imports: [{service: {account: E, subject: api}}] }") + "}")
		r.login = []nats.Option{nats.UserInfo("sys", "sys")}
		echo(r.dial("e:e@"+url), "api")
		reports, clients := collect(r.dial("e:e@"+url), 1, "latency"), []*nats.Conn{}
		for i := range importers {
			clients = append(clients, r.dial(fmt.Sprintf("i%d:p@%s", i, url)))
		}
		return func(i int) {
			expect(replyTo(clients[i%importers], "api", "x"), "x")
			expect(strings.Contains(string(receive(reports).Data), `"status":200`), true)
		}
	}
}

// connectionEvents's operation is a connection with its two events.
func connectionEvents(accounts int) func(*rig) step {
	return func(r *rig) step {
		url := r.start(systemAccount + lines(accounts, "A%[1]d { users: [{user: u%[1]d, password: p}] }") + "}")
		r.login = []nats.Option{nats.UserInfo("sys", "sys")}
		system := r.dial(url, r.login...)
		connects, disconnects := collect(system, 1, "$SYS.ACCOUNT.*.CONNECT"), collect(system, 1, "$SYS.ACCOUNT.*.DISCONNECT")
		return func(i int) {
			must(nats.Connect(fmt.Sprintf("u%d:p@%s", i%accounts, url), nats.Timeout(10*time.Second))).Close()
			receive(connects)
			receive(disconnects)
		}
	}
}

func featureRows() {
	bothSizes(func(suffix string, times int) {
		add("traced"+suffix, 60/min(times, 3), burstSize, 1, traced(times))
		add("mapping-weighted"+suffix, 200, 4*burstSize, 1, weightedMapping(10*times, "x", "x"))
		add("mapping-weighted-wildcard"+suffix, 200, 4*burstSize, 1, weightedMapping(10*times, "*", "{{wildcard(1)}}"))
		add("no-responders"+suffix, 3000, 1, 8, noResponders(1000*times))
		add("fan-out"+suffix, 100/times, 1000*times, 1, fanOut(100*times))
		add("queue-groups-publish"+suffix, 20/times, 1000*times, 1, publishToGroups(1000*times))
		add("connect-bcrypt"+suffix, 40, 1, 4, bcryptLogin(500*times))
		add("rate-limited"+suffix, 300, burstSize, 1, rateLimited(10*times))
		add("service-latency"+suffix, 1000, 1, 8, serviceLatency(20*times))
		add("connect-events"+suffix, 150, 1, 4, connectionEvents(200*times))
	})
}
