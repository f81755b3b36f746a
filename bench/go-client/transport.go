// This file selects how the clients connect, by the environment variable TRANSPORT: tcp (the
// default), tls, ws, or browser, which is wss with a browser's User-Agent.

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"midge/bench/launcher"
)

// An endpoint is the URL and the options with which a client connects to a server.
type endpoint struct {
	url     string
	options []nats.Option
}

// openEndpoint returns a server's endpoint for TRANSPORT, and the configuration that it needs.
func openEndpoint(s *server) (endpoint, string) {
	switch transport := os.Getenv("TRANSPORT"); transport {
	case "", "tcp":
		return endpoint{url: s.Address}, ""
	case "tls":
		block, trust := newCertificate(s)
		return endpoint{s.Address, []nats.Option{trust}}, block
	case "ws":
		address := launcher.FreeAddress()
		return endpoint{url: "ws://" + address}, fmt.Sprintf("websocket { listen: %q, no_tls: true }", address)
	case "browser":
		address := launcher.FreeAddress()
		block, trust := newCertificate(s)
		agent := nats.WebSocketConnectionHeaders(http.Header{"User-Agent": {"Mozilla/5.0"}})
		return endpoint{"wss://" + address, []nats.Option{trust, agent}}, fmt.Sprintf("websocket { listen: %q, %s }", address, block)
	default:
		fail("unknown transport", transport)
		return endpoint{}, ""
	}
}

// newCertificate writes a self-signed certificate beside the server's configuration. It returns the
// tls block that uses it, and the option with which a client trusts it.
func newCertificate(s *server) (string, nats.Option) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.Subject.CommonName = s.Name
	encoded := must(x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key))
	certificatePath, keyPath := s.ConfigPath+".cert", s.ConfigPath+".key"
	check(os.WriteFile(certificatePath, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: encoded}), 0o600))
	check(os.WriteFile(keyPath, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}), 0o600))
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(encoded)))
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q }", certificatePath, keyPath), nats.Secure(&tls.Config{RootCAs: roots})
}
