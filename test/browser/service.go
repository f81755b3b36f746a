// Runs a service with the micro package of nats.go, for the browser checks of the Services page.
// It prints a line when it is ready, and exits when its standard input closes.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	connection, err := nats.Connect(os.Args[1])
	check(err)
	service, err := micro.AddService(connection, micro.Config{
		Name: "text", Version: "2.0.0", Description: "Converts text",
	})
	check(err)
	check(service.AddGroup("text").AddEndpoint("upper", micro.HandlerFunc(func(request micro.Request) {
		check(request.Respond(bytes.ToUpper(request.Data()), micro.WithHeaders(micro.Headers{"Language": {"Go"}})))
	})))
	check(connection.Flush())
	fmt.Println("ready")
	_, err = io.Copy(io.Discard, os.Stdin)
	check(err)
}
