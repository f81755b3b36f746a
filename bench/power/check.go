// Compares the restarted servers with what they have acknowledged.

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

func (l *ledger) checkMessages(js nats.JetStreamContext) {
	var state nats.StreamState
	found, seen := map[uint64]record{}, map[uint64]bool{}
	retry(func() error {
		info, err := js.StreamInfo(l.name)
		if err != nil {
			return err
		}
		state = info.State
		sub, err := js.SubscribeSync("", nats.BindStream(l.name), nats.OrderedConsumer())
		defer sub.Unsubscribe()
		for n := uint64(0); err == nil && n < state.Msgs; n++ {
			var m *nats.Msg
			if m, err = sub.NextMsg(5 * time.Second); err == nil {
				meta, _ := m.Metadata()
				found[meta.Sequence.Stream] = record{idOf(m.Data), meta.Sequence.Stream, time.Now()}
			}
		}
		return err
	})
	for sequence, r := range l.stored {
		if sequence >= l.first && found[sequence].id != r.id {
			lost("lost-publish", r.at, "%s %d; the stream has %d to %d", l.name, sequence, state.FirstSeq, state.LastSeq)
		}
	}
	for sequence, r := range found {
		if seen[r.id] {
			violation("stored-twice", "%s %d", l.name, sequence)
		}
		seen[r.id] = true
	}
	if state.NumDeleted > 0 || state.FirstSeq < l.first && *allow == 0 {
		violation("holes-or-purge-undone", "%s, purged below %d: %+v", l.name, l.first, state)
	}
	// Whatever was read must survive one more cut, and is then purged.
	l.stored, l.first, l.checked = found, min(l.checked, state.LastSeq), state.LastSeq
	if l.first > 1 {
		retry(func() error { return js.PurgeStream(l.name, &nats.StreamPurgeRequest{Sequence: l.first}) })
	}
}

func check() {
	c, js := connect()
	defer c.Close()
	for _, l := range logs {
		l.checkMessages(js)
	}
	checkKeys(js)
	checkQueues(c, js)
	retry(replicasAgree)
}

func checkKeys(js nats.JetStreamContext) {
	for key, versions := range keys {
		now := record{at: time.Now()}
		retry(func() error {
			m, err := js.GetLastMsg("KV", fmt.Sprint("KV.", key))
			if err == nil {
				now.id, now.sequence = idOf(m.Data), m.Sequence
			} else if !errors.Is(err, nats.ErrMsgNotFound) {
				return err
			}
			return nil
		})
		for _, v := range versions {
			if v.sequence > now.sequence || v.sequence == now.sequence && v.id != now.id {
				lost("lost-update", v.at, "key %d has revision %d, not %d", key, now.sequence, v.sequence)
			}
		}
		keys[key] = []record{now}
	}
}

func checkQueues(c *nats.Conn, js nats.JetStreamContext) {
	for _, q := range queues {
		// After an allowed loss, this job gets a sequence that the consumer may have had before.
		var probe uint64
		retry(func() error { probe = ids.Add(1); _, err := js.Publish(q.name+".x", body(probe)); return err })
		q.stored[0] = record{id: probe}
		retry(func() error {
			q.work(c, 500)
			i, err := js.ConsumerInfo(q.name, "w")
			if err == nil && int(i.NumPending)+i.NumAckPending > 0 {
				return fmt.Errorf("%s is not drained: %+v", q.name, i)
			}
			s, _ := js.StreamInfo(q.name)
			if s != nil && s.Config.Retention == nats.WorkQueuePolicy && s.State.Msgs > 0 {
				return fmt.Errorf("the work queue keeps finished jobs: %+v", s.State)
			}
			return err
		})
		for sequence, r := range q.stored {
			if _, ok := q.sent[r.id]; !ok {
				lost("lost-job", r.at, "%s %d was never delivered", q.name, sequence)
			}
		}
		clear(q.stored)
	}
}

func replicasAgree() error {
	states := map[string]string{}
	for _, n := range nodes {
		var page struct {
			Account_details []struct {
				Stream_detail []struct {
					Name  string
					State struct{ Messages, Bytes, Last_seq uint64 }
				}
			}
		}
		if !n.Get("/jsz?streams=1", &page) {
			return fmt.Errorf("%s does not serve /jsz", n.Name)
		}
		for _, account := range page.Account_details {
			for _, s := range account.Stream_detail {
				if other, ok := states[s.Name]; ok && other != fmt.Sprint(s.State) {
					return fmt.Errorf("the replicas of %s differ: %v and %v", s.Name, other, s.State)
				}
				states[s.Name] = fmt.Sprint(s.State)
			}
		}
	}
	return nil
}
