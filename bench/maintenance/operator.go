// This file creates the streams, and moves their leaders and replicas.
package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var streams = []string{"LOG", "JOBS", "KV_STATE", "KV_FIXED", "OBJ_FILES"}

const fixedKeys = 50

var fixedObject = contentOf("fixed", 160<<10)

// An operator administers the cluster through a server that stays up. Nothing that it does is
// measured.
type operator struct {
	via    *server
	js     jetstream.JetStream
	system *nats.Conn
}

// operatorLogin keeps the operator and its feeds out of the applications' rate limit.
func operatorLogin() []nats.Option {
	if *rateLimit == "" {
		return nil
	}
	return []nats.Option{nats.UserInfo("operator", "operator")}
}

func newOperator(via *server) *operator {
	return &operator{
		via:    via,
		js:     must(jetstream.New(must(nats.Connect(via.Address, operatorLogin()...)))),
		system: must(nats.Connect(via.Address, nats.UserInfo("sys", "sys"))),
	}
}

func (o *operator) close() {
	o.js.Conn().Close()
	o.system.Close()
}

// createAssets puts three replicas of everything on the first three servers.
func createAssets(c *cluster) {
	o := newOperator(c.server(0))
	defer o.close()
	var placement *jetstream.Placement
	if len(c.servers) > 3 {
		placement = &jetstream.Placement{Tags: []string{c.server(3).tagOfOthers()}}
	}
	for name, subject := range map[string]string{"LOG": "log.>", "JOBS": "jobs.>"} {
		insist("creating a stream", func() (jetstream.Stream, error) {
			return o.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{subject}, Replicas: 3, Placement: placement})
		})
	}
	for _, name := range []string{"STATE", "FIXED"} {
		insist("creating a bucket", func() (jetstream.KeyValue, error) {
			return o.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: 3, Placement: placement})
		})
	}
	files := insist("creating an object store", func() (jetstream.ObjectStore, error) {
		return o.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES", Replicas: 3, Placement: placement})
	})
	for i := range *backlog {
		subject := fmt.Sprint("log.backlog.", i%100_000)
		check(o.js.Conn().Publish(subject, fixedObject[:100]))
		if i%5000 == 0 {
			insist("filling LOG", func() (*jetstream.PubAck, error) { return o.js.Publish(ctx, subject, nil) })
		}
	}
	fixed := openBucket(o.js, "FIXED")
	for i := range fixedKeys {
		insist("putting a key", func() (uint64, error) { return fixed.PutString(ctx, fmt.Sprint(i), fmt.Sprint(i)) })
	}
	insist("putting an object", func() (*jetstream.ObjectInfo, error) { return files.PutBytes(ctx, "fixed", fixedObject) })
}

func openStream(js jetstream.JetStream, name string) jetstream.Stream {
	return insist("opening "+name, func() (jetstream.Stream, error) { return js.Stream(ctx, name) })
}

func openBucket(js jetstream.JetStream, name string) jetstream.KeyValue {
	return insist("opening "+name, func() (jetstream.KeyValue, error) { return js.KeyValue(ctx, name) })
}

func openFiles(js jetstream.JetStream) jetstream.ObjectStore {
	return insist("opening FILES", func() (jetstream.ObjectStore, error) { return js.ObjectStore(ctx, "FILES") })
}

// inParallel returns when the work is done for all items.
func inParallel[T any](items []T, work func(T)) {
	var group sync.WaitGroup
	for _, item := range items {
		group.Go(func() { work(item) })
	}
	group.Wait()
}

// lead gives a server the leadership of a STREAM, or of a CONSUMER whose name has the form
// stream.consumer.
func (o *operator) lead(kind, name string, to *server) {
	stepDown(o.js.Conn(), "$JS.API."+kind+".LEADER.STEPDOWN."+name, to, func() string { return o.leaderOf(kind, name) })
}

func (o *operator) leaderOf(kind, name string) string {
	var info struct{ Cluster struct{ Leader string } }
	if reply, err := o.js.Conn().Request("$JS.API."+kind+".INFO."+name, nil, 5*time.Second); err == nil {
		json.Unmarshal(reply.Data, &info)
	}
	return info.Cluster.Leader
}

func (o *operator) leadMeta(to *server) {
	stepDown(o.system, "$JS.API.META.LEADER.STEPDOWN", to, func() string {
		var jsz struct {
			Meta struct{ Leader string } `json:"meta_cluster"`
		}
		o.via.Get("/jsz", &jsz)
		return jsz.Meta.Leader
	})
}

func stepDown(nc *nats.Conn, subject string, to *server, leader func() string) {
	leads := func() bool { return leader() == to.Name }
	ask := func() bool {
		nc.Request(subject, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, to.Name), time.Second)
		return within(2*time.Second, leads)
	}
	if !leads() && !within(time.Minute, ask) {
		giveUp(subject, "did not make", to.Name, "the leader")
	}
}

// edit changes every stream, and waits until each has the configured number of current replicas,
// none of them on `avoided`.
func (o *operator) edit(avoided string, change func(*jetstream.StreamConfig)) {
	inParallel(streams, func(name string) {
		config := openStream(o.js, name).CachedInfo().Config
		change(&config)
		trace("editing", name)
		insist("editing "+name, func() (jetstream.Stream, error) { return o.js.UpdateStream(ctx, config) })
		if !within(time.Minute, func() bool {
			group := openStream(o.js, name).CachedInfo().Cluster
			unfit := func(p *jetstream.PeerInfo) bool { return !p.Current || p.Name == avoided }
			return group != nil && group.Leader != "" && group.Leader != avoided &&
				len(group.Replicas) == config.Replicas-1 && !slices.ContainsFunc(group.Replicas, unfit)
		}) {
			giveUp("the replicas of", name, "did not follow its configuration")
		}
	})
}
