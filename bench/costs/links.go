// This file defines the rows for link events and for interest that crosses a link.

package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"midge/bench/launcher"
)

// A cable forwards connections to an address, and can cut them. It lasts as long as the program.
type cable struct {
	address string
	lock    sync.Mutex
	ends    []net.Conn
}

func newCable(to string) *cable {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	c := &cable{address: listener.Addr().String()}
	forward := func(from, to net.Conn) { io.Copy(to, from); to.Close() }
	go func() {
		for {
			near := must(listener.Accept())
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			c.lock.Lock()
			c.ends = append(c.ends, near, far)
			c.lock.Unlock()
			go forward(near, far)
			go forward(far, near)
		}
	}()
	return c
}

func (c *cable) cut() {
	c.lock.Lock()
	defer c.lock.Unlock()
	for _, end := range c.ends {
		end.Close()
	}
	c.ends = nil
}

// A link is two servers with the accounts A0, A1 and so on. The far server dials the near one
// through the cable. A leaf node links only A0.
type link struct {
	*rig
	*cable
	near, far string
	// These connections of A0 belong to the near and the far server.
	service, client *nats.Conn
	probes          int
}

func (r *rig) link(kind string, accounts int) *link {
	a, b := launcher.FreeAddress(), launcher.FreeAddress()
	l := &link{rig: r, cable: newCable(a)}
	blocks := map[string][2]string{
		"leaf":  {"leafnodes { listen: %[1]s, advertise: %[3]q }", `leafnodes { reconnect: 1, remotes: [{url: "nats://u0:p@%[3]s", account: A0}] }`},
		"route": {"cluster { name: c, listen: %[1]s, advertise: %[3]q }", `cluster { name: c, listen: %[2]s, routes: ["nats://%[3]s"] }`},
		"gateway": {`gateway { name: a, listen: %[1]s, advertise: %[3]q, gateways: [{name: b, url: "nats://%[2]s"}] }`,
			`gateway { name: b, listen: %[2]s, gateways: [{name: a, url: "nats://%[3]s"}] }`},
	}[kind]
	shared := "\n" + systemAccount + lines(accounts, "A%[1]d { users: [{user: u%[1]d, password: p}] }") + "}"
	l.near = r.start(fmt.Sprintf(blocks[0], a, b, l.address)+shared, fmt.Sprintf(blocks[1], a, b, l.address)+shared)
	l.far = r.servers[1].Address
	r.login = []nats.Option{nats.UserInfo("sys", "sys")}
	l.service, l.client = l.user(0), r.dial("u0:p@"+l.far)
	l.awaitInterest()
	return l
}

// user connects to an account of the near server.
func (l *link) user(account int) *nats.Conn { return l.dial(fmt.Sprintf("u%d:p@%s", account, l.near)) }

// awaitInterest waits until a new subscription, and so the earlier changes, have crossed the link.
func (l *link) awaitInterest() {
	l.probes++
	subject := fmt.Sprint("probe.", l.probes)
	defer must(l.service.Subscribe(subject, func(m *nats.Msg) { m.Respond(nil) })).Unsubscribe()
	check(l.service.FlushTimeout(time.Minute))
	until("interest", func() bool { _, err := l.client.Request(subject, nil, 200*time.Millisecond); return err == nil })
}

// reconnect's operation is the loss and return of a link, with the idle second between them.
func reconnect(kind string, accounts int, subscribe func(*link)) func(*rig) step {
	return func(r *rig) step {
		l := r.link(kind, accounts)
		subscribe(l)
		// The far server must learn old interest again, which this subscription samples.
		echo(l.service, "old")
		l.awaitInterest()
		return func(int) {
			l.cut()
			time.Sleep(time.Second)
			l.awaitInterest()
			until("old interest", func() bool { _, err := l.client.Request("old", nil, time.Second); return err == nil })
		}
	}
}

// changeInterest adds and removes subscriptions on a subject that has many, in many queue groups or
// in one.
func changeInterest(kind string, existing int, queue string) func(*rig) step {
	return func(r *rig) step {
		l := r.link(kind, 1)
		subscribeMany(l.service, existing, "news", queue)
		l.awaitInterest()
		return func(int) {
			for range 100 {
				check(subscribeMany(l.service, 1, "news", "q")[0].Unsubscribe())
				check(l.service.Flush())
			}
			l.awaitInterest()
		}
	}
}

// massDisconnect's operation is one subscription of clients that connect, and then leave together.
func massDisconnect(kind string, clients int) func(*rig) step {
	return func(r *rig) step {
		l := r.link(kind, 1)
		return func(int) {
			all := make([]*nats.Conn, clients)
			inParallel(clients, 4, func(i int) {
				all[i] = must(nats.Connect("u0:p@"+l.near, nats.Timeout(10*time.Second)))
				subscribeMany(all[i], 10, "jobs.%d", "workers")
				subscribeMany(all[i], 10, "news", fmt.Sprintf("c%d_%%d", i))
			})
			for _, nc := range all {
				nc.Close()
			}
			until("the disconnects", func() bool {
				_, err := l.client.Request("news", nil, 200*time.Millisecond)
				return err == nats.ErrNoResponders
			})
		}
	}
}

// connectLeaf connects a leaf node to an account of a hub that has other leaf nodes, and many
// subscriptions in another account. The row plays the leaf nodes, so that they need no processes.
func connectLeaf(subscriptions, leaves int) func(*rig) step {
	return func(r *rig) step {
		at := launcher.FreeAddress()
		url := r.start(fmt.Sprintf("leafnodes { listen: %s, compression: off }\n", at) + systemAccount + lines(2, "A%[1]d { users: [{user: u%[1]d, password: p}] }") + "}")
		r.login = []nats.Option{nats.UserInfo("sys", "sys")}
		subscribeMany(r.dial("u1:p@"+url), subscriptions, "s.%d", "")
		subscribeMany(r.dial("u0:p@"+url), 1, "*.wanted", "")
		join := func(name string) net.Conn {
			leaf := must(net.Dial("tcp", at))
			check(leaf.SetDeadline(time.Now().Add(time.Minute)))
			fmt.Fprintf(leaf, "CONNECT {\"user\":\"u0\",\"pass\":\"p\",\"name\":%[1]q,\"server_id\":%[1]q,\"headers\":true}\r\nLS+ jobs workers 1\r\n", name)
			for in := bufio.NewReader(leaf); must(in.ReadString('\n')) != "LS+ *.wanted\r\n"; {
			}
			return leaf
		}
		for i := range leaves {
			leaf := join(fmt.Sprint("other", i))
			go func() { io.Copy(io.Discard, leaf); leaf.Close() }()
		}
		return func(i int) { join(fmt.Sprint("leaf", i)).Close() }
	}
}

func linkRows() {
	bothSizes(func(suffix string, times int) {
		for _, kind := range []string{"leaf", "route", "gateway"} {
			add("reconnect-groups-"+kind+suffix, 1, 1, 1, reconnect(kind, 1, func(l *link) { subscribeMany(l.service, 1000*times, "news", "q%d") }))
			add("subscribe-groups-"+kind+suffix, 3, 100, 1, changeInterest(kind, 3000*times, "q%d"))
			add("mass-disconnect-"+kind+suffix, 1, 600*times, 1, massDisconnect(kind, 30*times))
			if kind != "leaf" {
				add("reconnect-accounts-"+kind+suffix, 1, 1, 1, reconnect(kind, 200*times, func(l *link) {
					for account := range 200 * times {
						subscribeMany(l.user(account), 10, "s.%d", "")
					}
				}))
			}
		}
		add("subscribe-members-route"+suffix, 3, 100, 1, changeInterest("route", 3000*times, "q"))
		add("connect-leaf"+suffix, 50, 1, 1, connectLeaf(20000*times, 0))
		add("connect-leaf-among-leaves"+suffix, 20, 1, 1, connectLeaf(0, 30*times))
	})
}
