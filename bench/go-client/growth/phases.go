// Measures one phase of a shape, and has the phases that most shapes share.
package main

import (
	"context"
	"os"
	"syscall"
	"time"
)

// timed reports the duration of some work and the servers' processor time. It returns false if the
// work exceeds the limit.
func timed(name string, work func()) (inTime bool) {
	began, cpuBefore := time.Now(), servers.CPUSeconds()
	done := make(chan struct{})
	go func() { work(); close(done) }()
	select {
	case <-done:
		inTime = true
	case <-time.After(phaseLimit):
	}
	report(name+"_s", time.Since(began).Seconds())
	report(name+"_cpu_s", servers.CPUSeconds()-cpuBefore)
	return inTime
}

// phase also reports the longest wait of a client that has nothing to do with the work.
func phase(name string, work func()) {
	running, stop := context.WithCancel(ctx)
	var waits []<-chan wait
	for _, s := range servers {
		if s.Process != nil && s != frozen {
			waits = append(waits, bystander(running, s))
		}
	}
	inTime := timed(name, work)
	stop()
	var longest wait
	for _, result := range waits {
		longest.include(<-result)
	}
	report(name+"_wait_ms", longest.whole.Milliseconds())
	report(name+"_own_ms", longest.own.Milliseconds())
	if !inTime {
		fail(name + " exceeded the limit")
	}
}

func until(what string, holds func() bool) {
	for began := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > phaseLimit+time.Second {
			fail("gave up waiting until " + what)
		}
	}
}

// rest reports the memory in use once the load has ended.
func rest() {
	time.Sleep(3 * time.Second)
	report("rss_mib", residentMiB())
}

// idle first lets the server finish what the load has left, such as syncing the files of new
// consumers.
func idle() {
	if os.Getenv("NO_IDLE") != "" {
		return
	}
	phase("settle", func() { time.Sleep(20 * time.Second) })
	phase("idle", func() { time.Sleep(10 * time.Second) })
}

// stepDown moves the leadership of a replicated stream.
func stepDown(stream, subject string) {
	if replicas > 1 {
		phase("stepdown", func() {
			must(connect().Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, nil, phaseLimit))
			time.Sleep(time.Second)
			awaitPublish(subject)
		})
	}
}

// recovery kills a single server and then restarts it cleanly. In a cluster, it kills the stream's
// leader, and starts it again after the failover. Each phase lasts until a publish to the subject
// is acknowledged again.
func recovery(stream, subject string) {
	report("running_mib", peakMiB())
	if replicas == 1 {
		restart(servers[0], "killed", syscall.SIGKILL, subject)
		restart(servers[0], "clean", syscall.SIGTERM, subject)
		return
	}
	leader := leaderOf(stream)
	check(leader.Stop(syscall.SIGKILL))
	phase("failover", func() { awaitPublish(subject) })
	awaitRecovered()
	restart(leader, "killed", syscall.SIGKILL, subject)
}

// awaitRecovered lets a shape extend a restart by the work that a server does in the background.
var awaitRecovered = func() {}

func restart(s *server, name string, signal syscall.Signal, subject string) {
	inTime := timed(name, func() {
		check(s.Stop(signal))
		check(s.Start())
		awaitHealth()
		awaitPublish(subject)
		awaitRecovered()
	})
	report(name+"_mib", s.StatusMiB("VmHWM"))
	if !inTime {
		fail(name + " exceeded the limit")
	}
}
