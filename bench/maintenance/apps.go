// This file defines the applications that publish, get, upload and use the API.
package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// prepare opens what a client needs. The program that it returns works until the round is over, and
// then verifies its results.
type app struct {
	name    string
	prepare func(*client) (program func())
}

func (a app) String() string { return a.name }

var apps = []app{
	{"publish", publish},
	{"async", publishAsync},
	{"consume", consume},
	{"fetch", fetch},
	{"ordered", ordered},
	{"kv-get", getKeys},
	{"kv-put", putKeys},
	{"kv-cas", compareAndSet},
	{"watch", watch},
	{"keys", listKeys},
	{"object-put", putObjects},
	{"object-get", getObjects},
	{"request", request},
	{"info", info},
	{"add-consumer", addConsumers},
	{"add-stream", addStreams},
}

// The rests between the operations of one client.
const (
	flowing   = 60 * time.Millisecond
	often     = 150 * time.Millisecond
	sometimes = 750 * time.Millisecond
	seldom    = 3 * time.Second
)

func encode(n int) []byte { return []byte(strconv.Itoa(n)) }

func decode(data []byte) int { return must(strconv.Atoi(string(data))) }

func publish(c *client) func() {
	return func() {
		acknowledged := map[int]uint64{}
		c.repeat(often, func(n int) error {
			ack, err := c.js.Publish(ctx, "log."+c.name, encode(n))
			if err == nil {
				acknowledged[n] = ack.Sequence
			}
			return err
		})
		verifyLog(c, acknowledged)
	}
}

func publishAsync(c *client) func() {
	return func() {
		acknowledged := map[int]uint64{}
		var lock sync.Mutex
		var outstanding sync.WaitGroup
		c.round.pace(flowing, func(n int) {
			began := c.await()
			future, err := c.js.PublishAsync("log."+c.name, encode(n))
			if err != nil {
				c.done(began, err)
				return
			}
			outstanding.Go(func() {
				select {
				case ack := <-future.Ok():
					lock.Lock()
					acknowledged[n] = ack.Sequence
					lock.Unlock()
				case err = <-future.Err():
				case <-time.After(5 * time.Second): // By default the client would wait for ever.
					err = errors.New("no answer")
				}
				c.done(began, err)
			})
		})
		outstanding.Wait()
		verifyLog(c, acknowledged)
	}
}

// verifyLog checks that no message is stored twice, and that the acknowledged ones are stored in
// the order of sending.
func verifyLog(c *client, acknowledged map[int]uint64) {
	stored := insist("reading LOG", func() (map[int][]uint64, error) { return readLog(c) })
	for _, sequences := range stored {
		if len(sequences) > 1 {
			c.wrong("stored twice")
		}
	}
	lowestLater := ^uint64(0)
	for _, n := range slices.Backward(slices.Sorted(maps.Keys(acknowledged))) {
		if !slices.Contains(stored[n], acknowledged[n]) {
			c.wrong("lost")
		} else if acknowledged[n] > lowestLater {
			c.wrong("out of order")
		}
		lowestLater = min(lowestLater, acknowledged[n])
	}
}

// readLog returns the sequences at which each message of a client is stored.
func readLog(c *client) (map[int][]uint64, error) {
	js, subject := c.round.operator.js, "log."+c.name
	end, err := js.Publish(ctx, subject, nil)
	if err != nil {
		return nil, err
	}
	consumer, err := js.CreateConsumer(ctx, "LOG", jetstream.ConsumerConfig{FilterSubject: subject, AckPolicy: jetstream.AckNonePolicy})
	if err != nil {
		return nil, err
	}
	messages := must(consumer.Messages())
	defer messages.Stop()
	stored := map[int][]uint64{}
	for count := uint64(1); ; count++ {
		m, err := messages.Next(jetstream.NextMaxWait(5 * time.Second))
		if err != nil {
			return nil, err
		}
		switch at := must(m.Metadata()).Sequence; {
		case at.Consumer != count:
			return nil, errors.New("the reading was disturbed")
		case at.Stream == end.Sequence:
			return stored, nil
		case len(m.Data()) > 0:
			n := decode(m.Data())
			stored[n] = append(stored[n], at.Stream)
		}
	}
}

func getKeys(c *client) func() {
	bucket := openBucket(c.js, "FIXED")
	return func() {
		c.repeat(often, func(n int) error {
			key := strconv.Itoa(n % fixedKeys)
			entry, err := bucket.Get(ctx, key)
			if errors.Is(err, jetstream.ErrKeyNotFound) || err == nil && string(entry.Value()) != key {
				c.wrong("value missing or different")
				return nil
			}
			return err
		})
	}
}

func putKeys(c *client) func() {
	bucket := openBucket(c.js, "STATE")
	return func() {
		var last uint64
		c.repeat(often, func(n int) error {
			revision, err := bucket.Put(ctx, c.name, encode(n))
			if err == nil && revision <= last {
				c.wrong("revision went back")
			}
			last = max(last, revision)
			return err
		})
	}
}

// compareAndSet is the only writer of its key, so an update that follows a successful one must not
// conflict.
func compareAndSet(c *client) func() {
	bucket := openBucket(c.js, "STATE")
	revision := insist("putting a key", func() (uint64, error) { return bucket.Put(ctx, c.name, nil) })
	isCertain := true
	return func() {
		c.repeat(often, func(n int) (err error) {
			if !isCertain {
				entry, err := bucket.Get(ctx, c.name)
				if err != nil {
					return err
				}
				revision = entry.Revision()
			}
			revision, err = bucket.Update(ctx, c.name, encode(n), revision)
			if isCertain && errors.Is(err, jetstream.ErrKeyExists) {
				c.wrong("false conflict")
			}
			isCertain = err == nil
			return err
		})
	}
}

func listKeys(c *client) func() {
	bucket := openBucket(c.js, "FIXED")
	return func() {
		c.repeat(sometimes, func(int) error {
			lister, err := bucket.ListKeys(ctx)
			if err != nil {
				return err
			}
			keys := map[string]bool{}
			for key := range lister.Keys() {
				keys[key] = true
			}
			if len(keys) != fixedKeys {
				c.wrong("incomplete list")
			}
			return nil
		})
	}
}

func contentOf(name string, size int) []byte {
	content := make([]byte, size)
	rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(content)
	return content
}

// An upload arrives in pieces, like the body of an HTTP request. The client makes a chunk of each.
type upload struct{ content *bytes.Reader }

func (u upload) Read(into []byte) (int, error) {
	if u.content.Len() > 0 {
		time.Sleep(flowing)
	}
	return u.content.Read(into[:min(len(into), 4<<10)])
}

func putObjects(c *client) func() {
	files := openFiles(c.js)
	return func() {
		repeatUploads(c, func(name string, content []byte) error {
			_, err := files.Put(ctx, jetstream.ObjectMeta{Name: name}, upload{bytes.NewReader(content)})
			return err
		})
	}
}

// repeatUploads checks afterwards that every confirmed object reads back the same.
func repeatUploads(c *client, put func(name string, content []byte) error) {
	const size = 12 << 10
	var confirmed []string
	c.repeat(often, func(n int) error {
		name := fmt.Sprint(c.name, "-", n)
		err := put(name, contentOf(name, size))
		if err == nil {
			confirmed = append(confirmed, name)
		}
		return err
	})
	files := openFiles(c.round.operator.js)
	for _, name := range confirmed {
		var content []byte
		var err error
		within(6*time.Second, func() bool {
			content, err = files.GetBytes(ctx, name)
			return err == nil || errors.Is(err, jetstream.ErrDigestMismatch)
		})
		if err != nil {
			c.wrong("unreadable afterwards: " + kindOf(err))
		} else if !bytes.Equal(content, contentOf(name, size)) {
			c.wrong("different content")
		}
	}
}

func getObjects(c *client) func() {
	files := openFiles(c.js)
	return func() {
		c.repeat(sometimes, func(int) error {
			content, err := files.GetBytes(ctx, "fixed")
			if errors.Is(err, jetstream.ErrObjectNotFound) || err == nil && !bytes.Equal(content, fixedObject) {
				c.wrong("object missing or different")
				return nil
			}
			return err
		})
	}
}

// request is both a member of a queue group and its caller. A core request has no default timeout.
func request(c *client) func() {
	nc := c.js.Conn()
	must(nc.QueueSubscribe("echo", "service", func(m *nats.Msg) { m.Respond(m.Data) }))
	return func() {
		c.repeat(often, func(n int) error {
			reply, err := nc.Request("echo", encode(n), time.Second)
			if err == nil && !bytes.Equal(reply.Data, encode(n)) {
				c.wrong("different reply")
			}
			return err
		})
	}
}

func info(c *client) func() {
	stream, consumer := openStream(c.js, "JOBS"), createDurable(c)
	return func() {
		c.repeat(often, func(n int) (err error) {
			if n%2 == 0 {
				_, err = stream.Info(ctx)
			} else {
				_, err = consumer.Info(ctx)
			}
			return mustExist(c, err)
		})
	}
}

func addConsumers(c *client) func() {
	return func() {
		c.repeat(sometimes, func(n int) error {
			name := fmt.Sprint(c.name, "-", n)
			_, err := c.js.CreateConsumer(ctx, "JOBS", jetstream.ConsumerConfig{Durable: name})
			if err == nil {
				err = c.js.DeleteConsumer(ctx, "JOBS", name)
			}
			return mustExist(c, err)
		})
	}
}

func addStreams(c *client) func() {
	return func() {
		c.repeat(seldom, func(n int) error {
			name := fmt.Sprint(c.name, "-", n)
			_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3})
			if err == nil {
				err = c.js.DeleteStream(ctx, name)
			}
			return mustExist(c, err)
		})
	}
}

// mustExist counts "not found" as a wrong result, because an application would act on it.
func mustExist(c *client, err error) error {
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) {
		c.wrong(kindOf(err))
		return nil
	}
	return err
}
