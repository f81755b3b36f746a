// This file starts, signals and stops the server processes.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"midge/bench/launcher"
)

const configuration = `server_tags: [%s]
accounts { $SYS { users: [{ user: sys, password: sys }] } }
lame_duck_grace_period: "2s"
lame_duck_duration: "30s"
`

// noBalancing keeps the balancer from acting before all applications have started.
const noBalancing = "balance_leaders: false"

const limitedUsers = `authorization { users: [{ user: operator, password: operator }, { user: app, password: app, rate_limit { %s } }] }
no_auth_user: app
`

type server struct{ *launcher.Server }

type cluster struct {
	launcher.Cluster
	servers []*server
}

// running is the cluster to remove if the run is given up.
var running atomic.Pointer[cluster]

func startCluster(binary string, e event) *cluster {
	c := &cluster{Cluster: must(launcher.New(binary, e.servers))}
	for _, s := range c.Cluster {
		c.servers = append(c.servers, &server{s})
	}
	running.Store(c)
	balancing := ""
	if e.leaders == untouched && c.server(0).isMidge() {
		balancing = noBalancing
	}
	for _, s := range c.servers {
		var tags []string
		for _, other := range c.servers {
			if other != s {
				tags = append(tags, other.tagOfOthers())
			}
		}
		text := fmt.Sprintf(configuration, strings.Join(tags, ", "))
		if *rateLimit != "" {
			text += fmt.Sprintf(limitedUsers, *rateLimit)
		}
		check(c.Launch(s.Server, balancing, text))
	}
	c.awaitHealth()
	return c
}

// server wraps around at the end of the cluster.
func (c *cluster) server(i int) *server { return c.servers[i%len(c.servers)] }

// awaitHealth waits as a careful operator does: until every server is healthy and has routes to all
// others.
func (c *cluster) awaitHealth() {
	for _, s := range c.servers {
		if !within(time.Minute, func() bool {
			var varz struct{ Remotes int }
			return s.IsHealthy() && s.Get("/varz", &varz) && varz.Remotes == len(c.servers)-1
		}) {
			giveUp(s.Name, "did not become healthy")
		}
	}
}

func (c *cluster) remove() {
	c.Remove(*verbose)
	trace("logs and stores are in", filepath.Dir(c.server(0).ConfigPath))
}

// tagOfOthers is the tag that all servers but this one have.
func (s *server) tagOfOthers() string { return "not-" + s.Name }

func (s *server) start() {
	trace(s.Name, "starts")
	check(s.Start())
}

func (s *server) signal(signal syscall.Signal) {
	trace(s.Name, "gets the signal:", signal)
	check(s.Process.Signal(signal))
}

func (s *server) stop(signal syscall.Signal) {
	trace(s.Name, "gets the signal:", signal)
	check(s.Stop(signal))
}

func (s *server) enableBalancing() {
	text := strings.Replace(string(must(os.ReadFile(s.ConfigPath))), noBalancing, "", 1)
	check(os.WriteFile(s.ConfigPath, []byte(text), 0o600))
	s.signal(syscall.SIGHUP)
}

func (s *server) isMidge() bool {
	return strings.Contains(strings.ToLower(string(must(exec.Command(s.Binary, "--version").Output()))), "midge")
}
