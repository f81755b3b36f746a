// This file runs the workers, watches and uploads of nats.js and nats.py. Each client is a process that gets commands on its standard
// input and reports on its standard output, one line each. It is judged by the same code as the Go applications.
//
//	commands: "start" (worker, watch), "put NAME BASE64" (upload). The end of the input ends the process.
//	reports:  "ready", "got SEQUENCE DATA", "stored", "failed TEXT" (the upload), "error TEXT" (anything else).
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
	"syscall"
	"time"
)

var otherApps = []app{
	{"js-consume", otherWorker}, {"js-watch", otherWatch}, {"js-put", otherUploads},
	{"py-fetch", otherWorker}, {"py-watch", otherWatch}, {"py-put", otherUploads},
}

type process struct {
	command *exec.Cmd
	input   io.WriteCloser
	uploads chan error
}

// startProcess returns when the client has connected and opened what it needs.
func startProcess(c *client, role, argument string, receive func(sequence uint64, data []byte)) *process {
	words := strings.Fields(*jsCommand)
	if strings.HasPrefix(c.app, "py-") {
		words = strings.Fields(*pyCommand)
	}
	command := exec.Command(words[0], append(words[1:], role, c.js.Conn().ConnectedUrl(), argument)...)
	command.Stderr = os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p := &process{command: command, input: must(command.StdinPipe()), uploads: make(chan error, 1)}
	lines := bufio.NewScanner(must(command.StdoutPipe()))
	check(command.Start())
	if !lines.Scan() || lines.Text() != "ready" {
		giveUp(command, "did not start. Run this program in its own directory, with the client library installed.")
	}
	go func() {
		defer close(p.uploads)
		for lines.Scan() {
			switch kind, rest, _ := strings.Cut(lines.Text(), " "); kind {
			case "got":
				sequence, data, _ := strings.Cut(rest, " ")
				receive(uint64(decode([]byte(sequence))), []byte(data))
			case "stored":
				p.uploads <- nil
			case "failed":
				p.uploads <- errors.New(rest)
			default:
				c.done(time.Now(), errors.New(rest))
			}
		}
	}()
	return p
}

func (p *process) stop() {
	p.input.Close()
	p.command.Wait()
}

func otherWorker(c *client) func() {
	r, consumer := newReader(c, c.round.jobs), createDurable(c)
	p := startProcess(c, "work", c.name, r.receiveJob)
	return func() {
		defer p.stop()
		fmt.Fprintln(p.input, "start")
		r.readToEnd()
		awaitRedeliveries(consumer)
	}
}

func otherWatch(c *client) func() {
	r := newReader(c, c.round.updates)
	p := startProcess(c, "watch", strings.TrimPrefix(r.feed.prefix, "$KV.STATE.")+"*", r.receiveInOrder)
	return func() {
		defer p.stop()
		fmt.Fprintln(p.input, "start")
		r.readToEnd()
	}
}

func otherUploads(c *client) func() {
	p := startProcess(c, "upload", "FILES", nil)
	return func() {
		defer p.stop()
		repeatUploads(c, func(name string, content []byte) error {
			fmt.Fprintln(p.input, "put", name, base64.StdEncoding.EncodeToString(content))
			err, isRunning := <-p.uploads
			if !isRunning {
				giveUp(c.name, "has exited")
			}
			return err
		})
	}
}
