// This file defines the rows for MQTT, which use the Eclipse Paho clients.

package main

import (
	"bytes"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/eclipse/paho.golang/packets"
	version5 "github.com/eclipse/paho.golang/paho"
	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

// A broker is a rig's servers with MQTT listeners. Devices need no cleanup, because they do not
// reconnect when the servers stop.
type broker struct {
	*rig
	addresses []string // of each server's MQTT listener
	url       string   // The next device connects here.
	webSocket string   // This is the URL of the last server's WebSocket listener.
}

type device struct {
	paho.Client
	got chan paho.Message
}

type deviceOption func(*paho.ClientOptions)

func persistentSession(o *paho.ClientOptions) { o.SetCleanSession(false) }
func manualAcks(o *paho.ClientOptions)        { o.SetAutoAckDisabled(true) }
func cleanSession(*paho.ClientOptions)        {}

func (r *rig) startMQTT(size int, jetstream string) *broker {
	b := &broker{rig: r}
	r.launch(size, func(_ int, s *launcher.Server) error {
		at, web := launcher.FreeAddress(), launcher.FreeAddress()
		b.addresses, b.webSocket = append(b.addresses, at), "ws://"+web+"/mqtt"
		return r.servers.Launch(s, jetstream, fmt.Sprintf("mqtt { listen: %q, stream_replicas: %d }\nwebsocket { listen: %q, no_tls: true }", at, size, web))
	})
	r.assignRoles()
	// The first connection to each server creates or opens the account's streams.
	for i, at := range b.addresses {
		b.url = "tcp://" + at
		until("MQTT", func() bool {
			first := b.newDevice(fmt.Sprint("first", i))
			defer first.leave()
			connected := first.Connect()
			return connected.WaitTimeout(20*time.Second) && connected.Error() == nil
		})
	}
	return b
}

func complete(t paho.Token) {
	receive(t.Done())
	check(t.Error())
}

func (b *broker) newDevice(id string, with ...deviceOption) device {
	got := make(chan paho.Message, 1024)
	o := paho.NewClientOptions().AddBroker(b.url).SetClientID(id).SetProtocolVersion(4).SetKeepAlive(0).SetAutoReconnect(false)
	o.SetDefaultPublishHandler(func(_ paho.Client, m paho.Message) { got <- m })
	for _, option := range with {
		option(o)
	}
	return device{paho.NewClient(o), got}
}

func (b *broker) connect(id string, with ...deviceOption) device {
	d := b.newDevice(id, with...)
	complete(d.Connect())
	return d
}

func (d device) leave() { d.Disconnect(10000) }

func (d device) subscribe(filter string, qos byte) device {
	subscribed := d.Subscribe(filter, qos, nil)
	complete(subscribed)
	for _, granted := range subscribed.(*paho.SubscribeToken).Result() {
		expect(granted, qos)
	}
	return d
}

// publishAll keeps up to 100 messages in flight.
func (d device) publishAll(count int, qos byte, isRetained bool, message func(k int) (string, []byte)) {
	var open []paho.Token
	for k := range count {
		topic, payload := message(k)
		if open = append(open, d.Publish(topic, qos, isRetained, payload)); len(open) == 100 || k == count-1 {
			for _, t := range open {
				complete(t)
			}
			open = nil
		}
	}
}

func (d device) expectNext(qos byte, payload []byte) {
	m := receive(d.got)
	expect(m.Qos(), qos)
	expect(bytes.Equal(m.Payload(), payload), true)
}

// addAbsentDevices leaves persistent sessions, which subscribe to fleet/N/+.
func (b *broker) addAbsentDevices(count int) {
	inParallel(count, 8, func(i int) {
		b.connect(fmt.Sprint("fleet", i), persistentSession).subscribe(fmt.Sprintf("fleet/%d/+", i), 1).leave()
	})
}

// addIdleDevices connects clean sessions, which subscribe to idle/N/+.
func (b *broker) addIdleDevices(count int) {
	inParallel(count, 8, func(i int) { b.connect(fmt.Sprint("idle", i)).subscribe(fmt.Sprintf("idle/%d/+", i), 0) })
}

// readings returns the messages of step i.
func readings(i, burst, size int) func(k int) (string, []byte) {
	return func(k int) (string, []byte) { return fmt.Sprintf("s/%d/%d", i%100, k%10), body(i*burst+k, size) }
}

// relay publishes a burst to the first server, and waits until the subscribers have it in order.
func (b *broker) relay(qos byte, burst, size, subscribers int, session deviceOption) step {
	readers := make([]device, subscribers)
	inParallel(subscribers, 8, func(k int) { readers[k] = b.connect(fmt.Sprint("reader", k), session).subscribe("s/#", qos) })
	if len(b.servers) > 1 {
		b.url = "tcp://" + b.addresses[0]
		time.Sleep(500 * time.Millisecond) // The subscriptions must reach that server.
	}
	sensor := b.connect("sensor")
	return func(i int) {
		sensor.publishAll(burst, qos, false, readings(i, burst, size))
		for _, reader := range readers {
			for k := range burst {
				reader.expectNext(qos, body(i*burst+k, size))
			}
		}
	}
}

// retainSites retains 500 messages for each site, on site/N/0-49/0-9, in no particular order.
func (b *broker) retainSites(sites int) {
	b.connect("sites").publishAll(500*sites, 1, true, func(k int) (string, []byte) {
		n := k * 7919 % (500 * sites)
		return fmt.Sprintf("site/%d/%d/%d", n/500, n/10%50, n%10), body(n, 100)
	})
}

func mqttRows() {
	bothSizes(func(suffix string, times int) {
		addTo := func(servers int) func(string, int, int, int, func(*broker) step) {
			return func(name string, steps, size, concurrency int, prepare func(*broker) step) {
				add("mqtt-"+name+suffix, steps, size, concurrency, func(r *rig) step { return prepare(r.startMQTT(servers, *options[r.side])) })
			}
		}
		mqttSessionRows(addTo(1), times)
		mqttMessageRows(addTo(1), times)
		mqttRetainedRows(addTo(1), times)
		add("mqtt-start"+suffix, 1, 1, 1, restartWithQueues(90*times))
		addTo(3)("qos1-r3", 15, 20, 1, func(b *broker) step {
			b.addAbsentDevices(10 * times)
			return b.relay(1, 20, 256, 1, persistentSession)
		})
	})
}

type addMQTT = func(name string, steps, size, concurrency int, prepare func(*broker) step)

func mqttSessionRows(add addMQTT, times int) {
	// The size is the number of other devices.
	add("connect", 150, 1, 4, func(b *broker) step {
		b.addIdleDevices(50 * times)
		return func(i int) { b.connect(fmt.Sprint("d", i)).leave() }
	})
	add("connect-will", 100, 1, 4, func(b *broker) step {
		b.addIdleDevices(50 * times)
		return func(i int) {
			b.connect(fmt.Sprint("d", i), func(o *paho.ClientOptions) { o.SetWill(fmt.Sprint("status/", i), "offline", 1, false) }).leave()
		}
	})
	add("subscribe", 100, 1, 1, func(b *broker) step {
		b.addAbsentDevices(30 * times)
		d := b.connect("d", persistentSession)
		return func(i int) { complete(d.subscribe(fmt.Sprintf("s/%d/+", i), 1).Unsubscribe(fmt.Sprintf("s/%d/+", i))) }
	})
	// The size is the number of messages that were queued while the device was away.
	add("resume", 100/times, 1, 1, func(b *broker) step {
		const devices = 20
		b.addAbsentDevices(devices)
		sender := b.connect("sender")
		return func(i int) {
			sender.publishAll(5*times, 1, false, func(k int) (string, []byte) { return fmt.Sprintf("fleet/%d/x", i%devices), body(i+k, 256) })
			d := b.connect(fmt.Sprint("fleet", i%devices), persistentSession, manualAcks)
			for k := range 5 * times {
				m := receive(d.got)
				expect(bytes.Equal(m.Payload(), body(i+k, 256)), true)
				m.Ack()
			}
			// The round trip lets the acknowledgements leave before DISCONNECT.
			complete(d.Publish("done", 1, false, ""))
			d.leave()
		}
	})
}

// restartWithQueues starts a server that has queued 220 messages of 1 kB for each device, and
// resumes one session. nats-server does not sync, which would only prolong the setup.
func restartWithQueues(devices int) func(*rig) step {
	return func(r *rig) step {
		b := r.startMQTT(1, "")
		b.addAbsentDevices(devices)
		b.connect("sender").publishAll(220*devices, 1, false, func(k int) (string, []byte) { return fmt.Sprintf("fleet/%d/x", k%devices), body(k, 1000) })
		server := r.servers[0]
		check(server.Stop(syscall.SIGTERM))
		check(server.Start())
		until("the start", server.IsHealthy)
		return func(i int) {
			// An orderly stop would add its own cost.
			check(server.Stop(syscall.SIGKILL))
			check(server.Start())
			until("the start", server.IsHealthy)
			b.connect(fmt.Sprint("fleet", i%devices), persistentSession, manualAcks).expectNext(1, body(i%devices, 1000))
		}
	}
}

func mqttMessageRows(add addMQTT, times int) {
	// The size is the number of other devices.
	add("qos0", 100, 100, 1, func(b *broker) step {
		b.addIdleDevices(50 * times)
		return b.relay(0, 100, 256, 1, cleanSession)
	})
	add("websocket", 100, 100, 1, func(b *broker) step {
		b.url = b.webSocket
		b.addIdleDevices(50 * times)
		return b.relay(0, 100, 256, 1, cleanSession)
	})
	for _, kind := range []struct {
		name         string
		qos          byte
		steps, burst int
		session      deviceOption
	}{
		{"qos1", 1, 40, 20, persistentSession}, {"qos1-single", 1, 300, 1, persistentSession}, {"qos1-clean", 1, 40, 20, cleanSession},
		{"qos2", 2, 10, 20, persistentSession},
	} {
		add(kind.name, kind.steps, kind.burst, 1, func(b *broker) step {
			b.addAbsentDevices(30 * times)
			return b.relay(kind.qos, kind.burst, 256, 1, kind.session)
		})
	}
	add("to-nats", 100, 100, 1, func(b *broker) step {
		b.addIdleDevices(50 * times)
		got, sensor := make(chan *nats.Msg, 100), b.connect("sensor")
		must(b.nc.ChanSubscribe("s.>", got))
		check(b.nc.Flush())
		return func(i int) {
			sensor.publishAll(100, 0, false, readings(i, 100, 256))
			for k := range 100 {
				expect(bytes.Equal(receive(got).Data, body(i*100+k, 256)), true)
			}
		}
	})
	add("from-nats", 100, 100, 1, func(b *broker) step {
		b.addIdleDevices(50 * times)
		reader := b.connect("reader").subscribe("s/#", 0)
		return func(i int) {
			for k := range 100 {
				check(b.nc.Publish(subject(k), body(i*100+k, 256)))
			}
			for k := range 100 {
				reader.expectNext(0, body(i*100+k, 256))
			}
		}
	})
	// The size is the number of other streams.
	add("to-stream", 40, 20, 1, func(b *broker) step {
		b.manyStreams(20 * times)
		s, sensor := b.stream(config{}, 0), b.connect("sensor")
		return func(i int) {
			sensor.publishAll(20, 1, false, readings(i, 20, 256))
			if i%40 == 39 {
				until("the messages", func() bool { return must(s.Info(ctx)).State.Msgs == uint64(20*(i+1)) })
			}
		}
	})
	// The size is the number of devices, each of which is a key. An operation is a finished job.
	add("to-fair-queue", 40, 20, 1, func(b *broker) step {
		b.skipWithoutJobSettings()
		s, sensor := b.stream(config{Retention: jetstream.WorkQueuePolicy}, 0), b.connect("sensor")
		done := work(s, consumer{Durable: "c", Metadata: fairByTenant()}, make(chan bool, 20))
		return func(i int) {
			sensor.publishAll(20, 1, false, func(k int) (string, []byte) { return fmt.Sprintf("s/%d/x", (20*i+k)%(100*times)), body(i+k, 256) })
			for range 20 {
				expect(receive(done), true)
			}
		}
	})
	// The size is that of a message, up to 256 KiB.
	add("large", 150, 1, 1, func(b *broker) step { return b.relay(1, 1, 256*1024*times/10, 1, persistentSession) })
	// The size is the number of subscribers. An operation is a delivery.
	add("fan-out", 100/times, 10*times, 1, func(b *broker) step { return b.relay(1, 1, 256, 10*times, persistentSession) })
	add("shared", 40, 20, 1, func(b *broker) step {
		b.needs(1)
		got := make(chan paho.Message, 20)
		inParallel(10*times, 8, func(k int) {
			b.connect(fmt.Sprint("worker", k), persistentSession, func(o *paho.ClientOptions) {
				o.SetDefaultPublishHandler(func(_ paho.Client, m paho.Message) { got <- m })
			}).subscribe("$share/workers/s/#", 1)
		})
		sensor := b.connect("sensor")
		return func(i int) {
			sensor.publishAll(20, 1, false, readings(i, 20, 256))
			for range 20 {
				expect(bytes.HasPrefix([]byte(receive(got).Topic()), fmt.Appendf(nil, "s/%d/", i%100)), true)
			}
		}
	})
	// The size is the number of user properties.
	add("version5", 50, 100, 1, func(b *broker) step {
		b.needs(1)
		got := make(chan *version5.Publish, 100)
		connect := func(id string) *version5.Client {
			c := version5.NewClient(version5.ClientConfig{
				Conn:              packets.NewThreadSafeConn(must(net.Dial("tcp", b.addresses[0]))),
				OnPublishReceived: []func(version5.PublishReceived) (bool, error){func(m version5.PublishReceived) (bool, error) { got <- m.Packet; return true, nil }},
			})
			must(c.Connect(ctx, &version5.Connect{ClientID: id, CleanStart: true}))
			return c
		}
		must(connect("reader").Subscribe(ctx, &version5.Subscribe{Subscriptions: []version5.SubscribeOptions{{Topic: "s/#"}}}))
		sensor, properties := connect("sensor"), &version5.PublishProperties{ContentType: "application/json"}
		for k := range times {
			properties.User.Add(fmt.Sprint("Tag-", k), "value")
		}
		return func(i int) {
			for k := range 100 {
				topic, payload := readings(i, 100, 256)(k)
				must(sensor.Publish(ctx, &version5.Publish{Topic: topic, Payload: payload, Properties: properties}))
			}
			for k := range 100 {
				m := receive(got)
				expect(bytes.Equal(m.Payload, body(i*100+k, 256)) && len(m.Properties.User) == times, true)
			}
		}
	})
}

// The size is the number of retained messages: 5,000 or 50,000.
func mqttRetainedRows(add addMQTT, times int) {
	sites := 10 * times
	add("retain", 40, 20, 1, func(b *broker) step {
		b.retainSites(sites)
		sensor := b.connect("sensor")
		return func(i int) {
			sensor.publishAll(20, 1, true, func(k int) (string, []byte) { return fmt.Sprintf("site/%d/%d/0", i%sites, k), body(i, 100) })
			if i == b.total-1 {
				b.connect("reader").subscribe(fmt.Sprintf("site/%d/0/0", i%sites), 0).expectNext(0, body(i, 100))
			}
		}
	})
	for _, kind := range []struct {
		name, filter string
		matches      int
	}{{"retained-one", "site/%d/7/%d", 1}, {"retained-wildcard", "site/%d/+/%d", 50}, {"retained-none", "site/%d/+/other%d", 0}} {
		add(kind.name, 100, 1, 1, func(b *broker) step {
			b.retainSites(sites)
			d := b.connect("reader")
			return func(i int) {
				filter := fmt.Sprintf(kind.filter, i%sites, i/sites%10)
				d.subscribe(filter, 0)
				for range kind.matches {
					expect(receive(d.got).Retained(), true)
				}
				complete(d.Unsubscribe(filter))
				expect(len(d.got), 0)
			}
		})
	}
}
