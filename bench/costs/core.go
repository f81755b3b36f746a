// This file defines the rows without JetStream.

package main

import (
	"fmt"
	"math/rand"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"midge/bench/launcher"
)

// text is about as compressible as JSON.
var text = func() (t []byte) {
	for random := rand.New(rand.NewSource(1)); len(t) < 8<<20; {
		t = append(t, fmt.Sprintf(`{"id":%d,"state":"open","sum":%d},`, random.Int31(), random.Intn(999))...)
	}
	return
}()

// Consecutive bodies do not overlap, because compression would find the repetition.
func body(i, size int) []byte { return text[i*(size+1)%(len(text)-size):][:size] }

// A topology starts servers, and says where a sender and a receiver connect.
type topology func(*rig) (from, to string, with nats.Option)

func single(config string) topology {
	return func(r *rig) (string, string, nats.Option) {
		url := r.start(config)
		r.login = []nats.Option{nats.UserInfo("a", "a")}
		return "a:a@" + url, "b:b@" + url, nil
	}
}

func linked(configs func(a, b string) []string) topology {
	return func(r *rig) (string, string, nats.Option) {
		url := r.start(configs(launcher.FreeAddress(), launcher.FreeAddress())...)
		return url, r.servers[1].Address, nil
	}
}

func websocket(deflate bool) topology {
	return func(r *rig) (string, string, nats.Option) {
		at := launcher.FreeAddress()
		r.start(fmt.Sprintf("websocket { listen: %s, no_tls: true, compression: %v }", at, deflate))
		return "ws://" + at, "ws://" + at, nats.Compression(deflate)
	}
}

var topologies = map[string]topology{
	"plain": single(""), "ws": websocket(false), "ws-deflate": websocket(true),
	"permissions": single(`authorization { users: [{user: a, password: a, permissions: {publish: {allow: ["s.>"], deny: ["s.admin"]}, subscribe: "_INBOX.>"}},
		{user: b, password: b, permissions: {subscribe: {allow: ["s.>"], deny: ["s.admin"]}, allow_responses: true}}] }`),
	"mapping": single(`mappings { "s.*": "s.{{partition(8,1)}}.{{wildcard(1)}}" }`),
	"stream-import": single(`accounts { A { users: [{user: a, password: a}], exports: [{stream: "s.>"}] }
		B { users: [{user: b, password: b}], imports: [{stream: {account: A, subject: "s.>"}}] } }`),
	"service-import": single(`accounts { B { users: [{user: b, password: b}], exports: [{service: "s.>"}] }
		A { users: [{user: a, password: a}], imports: [{service: {account: B, subject: "s.>"}}] } }`),
	"route": func(r *rig) (string, string, nats.Option) {
		url := r.launch(3, func(_ int, s *launcher.Server) error { return s.Launch(r.servers.ClusterBlock(s)) })
		return url, r.servers[1].Address, nil
	},
	"route-s2": linked(func(a, b string) []string {
		block := `cluster { name: c, listen: %s, routes: ["nats://%s"], compression: s2_fast }`
		return []string{fmt.Sprintf(block, a, b), fmt.Sprintf(block, b, a)}
	}),
	"leaf": linked(func(a, b string) []string {
		return []string{fmt.Sprintf("leafnodes { listen: %s }", a), fmt.Sprintf(`leafnodes { remotes: [{url: "nats://%s"}] }`, a)}
	}),
	"gateway": linked(func(a, b string) []string {
		block := `gateway { name: %s, listen: %s, gateways: [{name: %s, url: "nats://%s"}] }`
		return []string{fmt.Sprintf(block, "a", a, "b", b), fmt.Sprintf(block, "b", b, "a", a)}
	}),
	"tls": func(r *rig) (string, string, nats.Option) {
		block, trust := r.certificate()
		url := r.start(block)
		r.login = []nats.Option{trust}
		return url, url, trust
	},
	"nkey": func(r *rig) (string, string, nats.Option) {
		user := must(nkeys.CreateUser(nkeys.AlgEd25519))
		url := r.start(fmt.Sprintf("authorization { users: [{nkey: %s}] }", must(user.PublicKey())))
		r.login = []nats.Option{nats.Nkey(must(user.PublicKey()), user.Sign)}
		return url, url, r.login[0]
	},
	"callout-xkey": func(r *rig) (string, string, nats.Option) {
		issuer, curve := must(nkeys.CreateAccount(nkeys.AlgEd25519)), must(nkeys.CreateCurveKeys(nkeys.AlgX25519))
		url := r.start(fmt.Sprintf("authorization { timeout: 10, users: [{user: a, password: a}], auth_callout { issuer: %s, xkey: %s, auth_users: [a] } }", must(issuer.PublicKey()), must(curve.PublicKey())))
		service := r.dial("a:a@" + url)
		must(service.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
			key := m.Header.Get("Nats-Server-Xkey")
			claims := must(jwt.DecodeAuthorizationRequestClaims(string(must(curve.Open(m.Data, key)))))
			user, response := jwt.NewUserClaims(claims.UserNkey), jwt.NewAuthorizationResponseClaims(claims.UserNkey)
			user.Audience, response.Audience = "$G", claims.Server.ID
			response.Jwt = must(user.Encode(issuer))
			m.Respond(must(curve.Seal([]byte(must(response.Encode(issuer))), key)))
		}))
		check(service.Flush())
		r.login = []nats.Option{nats.UserInfo("a", "a")}
		return "b:b@" + url, "b:b@" + url, nil
	},
	"jwt": func(r *rig) (string, string, nats.Option) {
		operator, account, user := must(nkeys.CreateOperator(nkeys.AlgEd25519)), must(nkeys.CreateAccount(nkeys.AlgEd25519)), must(nkeys.CreateUser(nkeys.AlgEd25519))
		id := must(account.PublicKey())
		url := r.start(fmt.Sprintf("operator: %q\nresolver: MEMORY\nresolver_preload { %s: %q }",
			must(jwt.NewOperatorClaims(must(operator.PublicKey())).Encode(operator)), id, must(jwt.NewAccountClaims(id).Encode(operator))))
		r.login = []nats.Option{nats.UserJWTAndSeed(must(jwt.NewUserClaims(must(user.PublicKey())).Encode(account)), string(must(user.Seed())))}
		return url, url, r.login[0]
	},
}

// pair returns a sender whose messages on s.> reach the receivers. More than one receiver form a
// queue group.
func (r *rig) pair(topology string, receivers int, handle nats.MsgHandler) *nats.Conn {
	from, to, with := topologies[topology](r)
	sender, probes := r.dial(from, with), make(chan bool, 9999)
	queue := ""
	if receivers > 1 {
		queue = "q"
	}
	for range receivers {
		must(r.dial(to, with).QueueSubscribe("s.>", queue, func(m *nats.Msg) {
			if len(m.Data) == 0 {
				probes <- true
			} else {
				handle(m)
			}
		}))
	}
	until("interest", func() bool { check(sender.Publish("s.probe", nil)); return len(probes) > 0 })
	return sender
}

// A step of pubsub is a burst in which each message has a subject of its own, such as an order
// number.
func pubsub(topology string, burst, size, receivers int, header nats.Header) func(*rig) step {
	return func(r *rig) step {
		got := make(chan *nats.Msg, burst)
		nc := r.pair(topology, receivers, func(m *nats.Msg) { got <- m })
		return func(i int) {
			for k := range burst {
				check(nc.PublishMsg(&nats.Msg{Subject: fmt.Sprintf("s.%d", i*burst+k), Data: body(i*burst+k, size), Header: header}))
			}
			for range burst {
				m := receive(got)
				number := must(strconv.Atoi(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]))
				expect(number/burst, i)
				expect(string(m.Data) == string(body(number, size)) && len(m.Header) == len(header), true)
			}
		}
	}
}

func request(topology string) func(*rig) step {
	return func(r *rig) step {
		nc := r.pair(topology, 1, func(m *nats.Msg) { m.Respond(m.Data) })
		until("a reply", func() bool { _, err := nc.Request("s.x", text[:1], 200*time.Millisecond); return err == nil })
		return func(i int) {
			expect(string(must(nc.Request("s.x", body(i, 256), 10*time.Second)).Data), string(body(i, 256)))
		}
	}
}

func add(name string, steps, size, concurrency int, prepare func(*rig) step) {
	rows = append(rows, row{name, steps, size, concurrency, prepare})
}

func coreRows() {
	for _, topology := range strings.Fields("plain tls nkey jwt ws callout-xkey") {
		steps := 150
		if topology == "callout-xkey" {
			steps = 40
		}
		add("connect-"+topology, steps, 1, 4, func(r *rig) step {
			url, _, with := topologies[topology](r)
			return func(int) { must(nats.Connect(url, with, nats.Timeout(10*time.Second))).Close() }
		})
	}
	for _, topology := range strings.Fields("plain permissions route leaf") {
		add("subscribe-"+topology, 200, 20, 1, func(r *rig) step {
			nc := r.pair(topology, 1, nil)
			return func(i int) {
				for k := range 20 {
					defer must(nc.Subscribe(fmt.Sprintf("_INBOX.%d.%d%s", i, k, strings.Repeat(".*", k%2)), func(*nats.Msg) {})).Unsubscribe()
				}
				check(nc.Flush())
				check(nc.LastError())
			}
		})
	}
	for _, topology := range strings.Fields("plain tls ws permissions mapping stream-import route leaf gateway") {
		add("pubsub-"+topology, 200, 100, 1, pubsub(topology, 100, 256, 1, nil))
	}
	add("pubsub-route-16k", 100, 32, 1, pubsub("route", 32, 16384, 1, nil))
	add("pubsub-route-s2-4k", 200, 32, 1, pubsub("route-s2", 32, 4096, 1, nil))
	add("pubsub-ws-deflate", 100, 5, 1, pubsub("ws-deflate", 5, 1024, 1, nil))
	add("pubsub-tls-64k", 50, 8, 1, pubsub("tls", 8, 65536, 1, nil))
	add("pubsub-ws-64k", 50, 8, 1, pubsub("ws", 8, 65536, 1, nil))
	add("pubsub-headers", 150, 100, 1, pubsub("plain", 100, 256, 1, nats.Header{"Kind": {"order"}, "traceparent": {fmt.Sprintf("00-%032x-%016x-01", 1, 2)}}))
	add("pubsub-queue", 150, 100, 1, pubsub("route", 100, 256, 8, nil))
	for _, topology := range strings.Fields("tls permissions service-import leaf gateway") {
		add("request-"+topology, 2000, 1, 8, request(topology))
	}
	for _, endpoint := range [][2]string{{"connz", "?subs=1"}, {"varz", ""}} {
		add(endpoint[0], 30, 1, 1, func(r *rig) step {
			url := r.start("")
			for i := range 300 {
				must(r.dial(url).Subscribe(fmt.Sprintf("s.%d", i), func(*nats.Msg) {}))
			}
			return func(int) {
				expect(strings.Contains(strings.ReplaceAll(r.monitor("/"+endpoint[0]+endpoint[1]), " ", ""), fmt.Sprint(`connections":`, 300+r.bystanders)), true)
			}
		})
	}
}
