// This file builds and runs the programs of the other client libraries. In each round, one process
// per library hosts all its clients, each on a connection of its own. It gets commands on its
// standard input and reports on its standard output, one line each.
//
//	commands: "ID WAY URL CONSUMER FILTER" (start reading), "ID put URL NAME BASE64" (upload).
//	          The end of the input ends the process.
//	reports:  "ready" (once), "ID got SEQUENCE DATA", "ID stored", "ID error TEXT".
package main

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

type library struct {
	name, ways string
	needs      string
	build      string // A shell command that fails if the toolchain or the library is absent.
	command    *string
}

var libraries = []library{
	{name: "js", ways: "consume fetch next pinned push queue flow ordered ordered-fetch ordered-push watch",
		needs: "Bun and `bun install`", build: "test -d ../../node_modules/@nats-io", command: jsCommand},
	{name: "py", ways: "fetch batch endless pinned push push-sync queue flow ordered-push watch",
		needs: "Python 3.15 and `pip install nats-py`", command: pyCommand},
	{name: "java", ways: "consume iterate fetch next no-wait pinned sub-fetch sub-iterate reader endless " +
		"push push-sync queue flow ordered ordered-fetch ordered-push watch",
		needs: "JDK 25 and Maven 3.10",
		build: "test -f " + jnats + " || mvn -B -q dependency:copy -Dartifact=io.nats:jnats:" + jnatsVersion + " -DoutputDirectory=build || exit\n" +
			"test build/Readers.class -nt java/Readers.java || javac --release 25 -cp " + jnats + " -d build java/Readers.java",
		command: new("java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp build:" + jnats + " Readers")},
	{name: "rust", ways: "consume batch endless no-wait sequence pinned push queue flow ordered ordered-push watch",
		needs: "Cargo", build: "cargo build -q --locked --manifest-path rust/Cargo.toml --target-dir build", command: new("build/debug/readers")},
	{name: "c", ways: "fetch request no-wait async async-owner pinned push push-sync queue flow ordered-push watch",
		needs: "a C compiler, pkg-config and nats.c 3.11 or later (set PKG_CONFIG_PATH to PREFIX/lib/pkgconfig)",
		build: "pkg-config --print-errors 'libnats >= 3.11' && mkdir -p build && cc -Wall -pthread -o build/c-readers c/readers.c " +
			"$(pkg-config --cflags --libs libnats) -Wl,-rpath,$(pkg-config --variable=libdir libnats)",
		command: new("build/c-readers")},
}

const (
	jnatsVersion = "2.27.0"
	jnats        = "build/jnats-" + jnatsVersion + ".jar"
)

var otherUploaders = []app{{"js-put", libraries[0].upload}, {"py-put", libraries[1].upload}}

func (l library) isUsedBy(a app) bool { return strings.HasPrefix(a.name, l.name+"-") }

func (l library) unavailable(why ...any) {
	giveUp(fmt.Sprintf("the %s- applications need %s, and must be run in bench/maintenance:\n", l.name, l.needs), fmt.Sprintln(why...))
}

func (l library) compile() {
	if output, err := exec.Command("sh", "-c", l.build).CombinedOutput(); err != nil {
		l.unavailable(string(output), err)
	}
}

type process struct {
	input     io.WriteCloser
	listeners sync.Map // By ID.
	lastID    atomic.Int32
	isStopped atomic.Bool
}

func (l library) start() *process {
	words := strings.Fields(*l.command)
	command := exec.Command(words[0], words[1:]...)
	command.Stderr = os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p := &process{input: must(command.StdinPipe())}
	lines := bufio.NewScanner(must(command.StdoutPipe()))
	if err := command.Start(); err != nil {
		l.unavailable(err)
	}
	if !lines.Scan() || lines.Text() != "ready" {
		l.unavailable(command, "did not start")
	}
	go func() {
		for lines.Scan() {
			id, report, _ := strings.Cut(lines.Text(), " ")
			kind, rest, _ := strings.Cut(report, " ")
			if listener, ok := p.listeners.Load(id); ok && !p.isStopped.Load() {
				listener.(func(kind, rest string))(kind, rest)
			}
		}
		if err := command.Wait(); !p.isStopped.Load() {
			giveUp(command, "has exited:", err)
		}
	}()
	return p
}

func (p *process) listen(listener func(kind, rest string)) (id string) {
	id = fmt.Sprint(p.lastID.Add(1))
	p.listeners.Store(id, listener)
	return id
}

func (p *process) stop() {
	p.isStopped.Store(true)
	p.input.Close()
}

func (l library) read(t task) {
	p := t.round.processes[l.name]
	id := p.listen(func(kind, rest string) {
		if sequence, data, _ := strings.Cut(rest, " "); kind == "got" {
			t.got(uint64(decode([]byte(sequence))), []byte(data))
		} else {
			t.failed(errors.New(rest))
		}
	})
	fmt.Fprintln(p.input, id, t.way, t.url, t.name, t.filter)
}

func (l library) upload(c *client) func() {
	p, results := c.round.processes[l.name], make(chan error, 1)
	id := p.listen(func(kind, rest string) {
		if kind == "stored" {
			results <- nil
		} else {
			results <- errors.New(rest)
		}
	})
	return func() {
		repeatUploads(c, func(name string, content []byte) error {
			fmt.Fprintln(p.input, id, "put", c.url, name, base64.StdEncoding.EncodeToString(content))
			return <-results
		})
	}
}
