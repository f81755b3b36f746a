// Acts as the service, the worker and the browser of the deployment guide, with nats.go. It runs in
// the rehearsal's directory, with the variables of site.sh.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect(user, variable string) (*nats.Conn, jetstream.JetStream) {
	password := strings.TrimSpace(string(must(os.ReadFile("passwords/" + user))))
	client := must(nats.Connect(os.Getenv(variable), nats.UserInfo(user, password),
		nats.RootCAs(os.Getenv("NATS_CA")), nats.CustomInboxPrefix("_INBOX."+user)))
	return client, must(jetstream.New(client))
}

func serve(ctx context.Context) {
	client, js := connect("service", "NATS_URL")
	service := must(micro.AddService(client, micro.Config{Name: "jobs", Version: "1.0.0"}))
	check(service.AddGroup("api").AddEndpoint("submit", micro.HandlerFunc(func(request micro.Request) {
		name := string(request.Data())
		must(js.Publish(ctx, "jobs."+name, request.Data(), jetstream.WithMsgID(name)))
		check(request.Respond([]byte("accepted")))
	})))
	check(client.Flush())
}

// Takes jobs until it has finished the named one.
func work(ctx context.Context, name string) {
	_, js := connect("worker", "NATS_URL")
	status := must(js.KeyValue(ctx, "status"))
	jobs := must(must(js.Consumer(ctx, "JOBS", "workers")).Messages())
	defer jobs.Stop()
	for finished := ""; finished != name; {
		job := must(jobs.Next(jetstream.NextContext(ctx)))
		finished = string(job.Data())
		must(status.PutString(ctx, finished, "done"))
		check(job.DoubleAck(ctx))
	}
}

func main() {
	name := os.Args[1]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	serve(ctx)

	browser, js := connect("browser", "WEBSOCKET_URL")
	watch := must(must(js.KeyValue(ctx, "status")).Watch(ctx, name, jetstream.UpdatesOnly()))
	// The browser's server may not know of the service's subscription yet.
	for err := nats.ErrNoResponders; err != nil; time.Sleep(10 * time.Millisecond) {
		if _, err = browser.RequestWithContext(ctx, "api.submit", []byte(name)); err != nats.ErrNoResponders {
			check(err)
		}
	}
	work(ctx, name)
	entry := <-watch.Updates()
	check(watch.Stop())
	fmt.Printf("Job %s is %s\n", entry.Key(), entry.Value())
}
