// This file starts, signals and stops the server processes.
package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const configuration = `server_name: %s
listen: %q
http: %q
server_tags: [%s]
jetstream { store_dir: %q%s }
cluster { name: c, listen: %q, routes: [%s] }
accounts { $SYS { users: [{ user: sys, password: sys }] } }
lame_duck_grace_period: "2s"
lame_duck_duration: "30s"
`

// noBalancing keeps the balancer from acting before all applications have started.
const noBalancing = ", balance_leaders: false"

const limitedUsers = `authorization { users: [{ user: operator, password: operator }, { user: app, password: app, rate_limit { %s } }] }
no_auth_user: app
`

type server struct {
	name, binary, path      string
	address, monitor, route string
	process                 *os.Process
	exited                  chan struct{}
}

type cluster struct {
	directory string
	servers   []*server
}

// running is the cluster to remove if the run is given up.
var running atomic.Pointer[cluster]

// lastPort stays below the ports of outgoing connections, which could otherwise take that of a stopped server.
var lastPort = 10000 + rand.IntN(20000)

func freeAddress() string {
	for {
		lastPort++
		if listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lastPort)); err == nil {
			listener.Close()
			return listener.Addr().String()
		}
	}
}

func startCluster(binary string, e event) *cluster {
	c := &cluster{directory: must(os.MkdirTemp("", "maintenance"))}
	for i := range e.servers {
		name := fmt.Sprint("n", i)
		c.servers = append(c.servers, &server{
			name: name, binary: binary, path: filepath.Join(c.directory, name),
			address: freeAddress(), monitor: freeAddress(), route: freeAddress(),
		})
	}
	running.Store(c)
	balancing := ""
	if e.leaders == untouched && c.server(0).isMidge() {
		balancing = noBalancing
	}
	for _, s := range c.servers {
		var tags, routes []string
		for _, other := range c.servers {
			routes = append(routes, "nats://"+other.route)
			if other != s {
				tags = append(tags, other.tagOfOthers())
			}
		}
		text := fmt.Sprintf(configuration, s.name, s.address, s.monitor, strings.Join(tags, ", "), s.path, balancing, s.route, strings.Join(routes, ", "))
		if *rateLimit != "" {
			text += fmt.Sprintf(limitedUsers, *rateLimit)
		}
		check(os.WriteFile(s.path+".conf", []byte(text), 0o600))
		s.start()
	}
	c.awaitHealth()
	return c
}

// server wraps around at the end of the cluster.
func (c *cluster) server(i int) *server { return c.servers[i%len(c.servers)] }

// awaitHealth waits as a careful operator does: until every server is healthy and has routes to all others.
func (c *cluster) awaitHealth() {
	for _, s := range c.servers {
		if !within(time.Minute, func() bool {
			var varz struct{ Remotes int }
			return s.getJSON("/healthz", new(any)) && s.getJSON("/varz", &varz) && varz.Remotes == len(c.servers)-1
		}) {
			giveUp(s.name, "did not become healthy")
		}
	}
}

func (c *cluster) remove() {
	for _, s := range c.servers {
		if s.process != nil {
			s.process.Kill()
			<-s.exited
		}
	}
	if *verbose {
		trace("logs and stores are in", c.directory)
	} else {
		os.RemoveAll(c.directory)
	}
}

// tagOfOthers is the tag that all servers but this one have.
func (s *server) tagOfOthers() string { return "not-" + s.name }

func (s *server) start() {
	trace(s.name, "starts")
	log := must(os.OpenFile(s.path+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	command := exec.Command(s.binary, "-c", s.path+".conf")
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(command.Start())
	exited := make(chan struct{})
	s.process, s.exited = command.Process, exited
	go func() { command.Wait(); close(exited) }()
}

func (s *server) signal(signal syscall.Signal) {
	trace(s.name, "gets the signal:", signal)
	check(s.process.Signal(signal))
}

func (s *server) stop(signal syscall.Signal) {
	s.signal(signal)
	select {
	case <-s.exited:
	case <-time.After(time.Minute):
		giveUp(s.name, "did not exit")
	}
}

func (s *server) enableBalancing() {
	text := strings.Replace(string(must(os.ReadFile(s.path+".conf"))), noBalancing, "", 1)
	check(os.WriteFile(s.path+".conf", []byte(text), 0o600))
	s.signal(syscall.SIGHUP)
}

func (s *server) isMidge() bool {
	return strings.Contains(strings.ToLower(string(must(exec.Command(s.binary, "--version").Output()))), "midge")
}

func (s *server) getJSON(path string, into any) bool {
	response, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + s.monitor + path)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK && json.NewDecoder(response.Body).Decode(into) == nil
}
