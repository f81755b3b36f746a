// This file defines the rows for logins with OpenID Connect.

package main

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
)

// oidcLogin connects with a new RS256 token each time, which matches the last of so many rules.
func oidcLogin(rules int) func(*rig) step {
	const issuer = "https://login.example.com"
	encode := base64.RawURLEncoding.EncodeToString
	return func(r *rig) step {
		r.needs(1)
		key, keySet := must(rsa.GenerateKey(rand.Reader, 2048)), filepath.Join(r.directory(), "keys.json")
		check(os.WriteFile(keySet, fmt.Appendf(nil, `{"keys":[{"kty":"RSA","kid":"k","e":"AQAB","n":%q}]}`, encode(key.N.Bytes())), 0o600))
		list := ""
		for k := range rules {
			list += fmt.Sprintf(`{match: {groups: g%d}, permissions: {publish: "s.{{sub}}.>"}}`+"\n", k)
		}
		url := r.start(fmt.Sprintf("oidc: [{issuer: %q, audience: nats, jwks_file: %q, rules: [%s]}]", issuer, keySet, list))
		token := func(i int) nats.Option {
			claims := fmt.Appendf(nil, `{"iss":%q,"aud":"nats","sub":"u%d","groups":["g%d"],"exp":%d}`, issuer, i, rules-1, time.Now().Add(time.Hour).Unix())
			signed := encode([]byte(`{"alg":"RS256","kid":"k"}`)) + "." + encode(claims)
			digest := sha256.Sum256([]byte(signed))
			return nats.Token(signed + "." + encode(must(rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:]))))
		}
		r.login = []nats.Option{token(-1)}
		return func(i int) { must(nats.Connect(url, token(i), nats.Timeout(10*time.Second))).Close() }
	}
}

func oidcRows() {
	bothSizes(func(suffix string, times int) { add("connect-oidc"+suffix, 100, 1, 4, oidcLogin(10*times)) })
}
