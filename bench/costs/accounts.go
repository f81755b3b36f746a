// This file defines the rows that change accounts: reloads and JWT updates.

package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

const systemAccount = "system_account: SYS\naccounts { SYS { users: [{user: sys, password: sys}] }\n"

// lines returns count lines. The format refers to the number of a line as %[1]d.
func lines(count int, format string) string {
	var all strings.Builder
	for i := range count {
		fmt.Fprintf(&all, format+"\n", i)
	}
	return all.String()
}

func replyTo(nc *nats.Conn, subject, request string) string {
	return string(must(nc.Request(subject, []byte(request), time.Minute)).Data)
}

func echo(nc *nats.Conn, subject string) {
	must(nc.Subscribe(subject, func(m *nats.Msg) { m.Respond(m.Data) }))
	check(nc.Flush())
}

// reloadable starts a server with the accounts of version 0, and returns its address and a function
// that reloads it with those of another version.
func (r *rig) reloadable(accounts func(version int) string) (string, func(version int)) {
	first := systemAccount + accounts(0) + "}"
	url := r.start(first)
	r.login = []nats.Option{nats.UserInfo("sys", "sys")}
	system, path := r.dial(url, r.login...), r.servers[0].ConfigPath
	before, after, _ := strings.Cut(string(must(os.ReadFile(path))), first)
	return url, func(version int) {
		check(os.WriteFile(path, []byte(before+systemAccount+accounts(version)+"}"+after), 0o600))
		response := replyTo(system, "$SYS.REQ.SERVER."+system.ConnectedServerId()+".RELOAD", "")
		expect(strings.Contains(response, `"error"`), false)
	}
}

// addExportByReload also adds an import of the new export, by which it checks the result.
func addExportByReload(importers int) func(*rig) step {
	return func(r *rig) step {
		others := lines(importers, `I%[1]d { imports: [{service: {account: E, subject: "api.>"}}, {stream: {account: E, subject: "news.>"}}] }`)
		url, reload := r.reloadable(func(version int) string {
			return fmt.Sprintf(`E { users: [{user: e, password: e}], exports: [{service: "api.>"}, {stream: "news.>"}, %s] }
				P { users: [{user: p, password: p}], imports: [{service: {account: E, subject: new.%d}}] }
				%s`, lines(version+1, "{service: new.%d}"), version, others)
		})
		echo(r.dial("e:e@"+url), "new.*")
		probe := r.dial("p:p@" + url)
		return func(i int) {
			reload(i + 1)
			expect(replyTo(probe, fmt.Sprint("new.", i+1), "x"), "x")
		}
	}
}

// addUserByReload has a connection with ten subscriptions for every tenth user.
func addUserByReload(accounts, usersEach int) func(*rig) step {
	return func(r *rig) step {
		var others strings.Builder
		for a := range accounts {
			users := lines(usersEach, fmt.Sprintf(`{user: u%d_%%[1]d, password: p, permissions: {publish: "s.%%[1]d.>", subscribe: "s.>"}}`, a))
			fmt.Fprintf(&others, "A%d { users: [%s] }\n", a, users)
		}
		url, reload := r.reloadable(func(version int) string {
			return fmt.Sprintf("N { users: [{user: n%d, password: p}] }\n%s", version, &others)
		})
		var last *nats.Conn
		for k := 0; k < accounts*usersEach; k += 10 {
			last = r.dial(fmt.Sprintf("u%d_%d:p@%s", k/usersEach, k%usersEach, url))
			subscribeMany(last, 10, "s.%d", "")
		}
		return func(i int) {
			reload(i + 1)
			must(nats.Connect(fmt.Sprintf("n%d:p@%s", i+1, url))).Close()
			check(last.Flush())
		}
	}
}

// An operator is a server in operator mode, with a resolver that accepts updates.
type operator struct {
	key    nkeys.KeyPair
	url    string
	system *nats.Conn
}

type tenant struct {
	key    nkeys.KeyPair
	claims *jwt.AccountClaims
}

func newTenant() tenant {
	key := must(nkeys.CreateAccount(nkeys.AlgEd25519))
	return tenant{key, jwt.NewAccountClaims(must(key.PublicKey()))}
}

// newUser returns the public key and the credentials of a new user.
func (t tenant) newUser() (string, nats.Option) {
	key := must(nkeys.CreateUser(nkeys.AlgEd25519))
	id := must(key.PublicKey())
	return id, nats.UserJWTAndSeed(must(jwt.NewUserClaims(id).Encode(t.key)), string(must(key.Seed())))
}

func (t tenant) login() nats.Option { _, login := t.newUser(); return login }

func (r *rig) startOperator(preloaded ...tenant) operator {
	key, system := must(nkeys.CreateOperator(nkeys.AlgEd25519)), newTenant()
	var preload strings.Builder
	for _, t := range append(preloaded, system) {
		fmt.Fprintf(&preload, "%s: %q\n", t.claims.Subject, must(t.claims.Encode(key)))
	}
	url := r.start(fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver { type: full, dir: %q }\nresolver_preload {\n%s}",
		must(jwt.NewOperatorClaims(must(key.PublicKey())).Encode(key)), system.claims.Subject, must(os.MkdirTemp(scratch, "jwt")), &preload))
	r.login = []nats.Option{system.login()}
	return operator{key, url, r.dial(url, r.login...)}
}

func (o operator) push(t tenant) {
	response := replyTo(o.system, "$SYS.REQ.CLAIMS.UPDATE", must(t.claims.Encode(o.key)))
	expect(strings.Contains(response, "jwt updated"), true)
}

// addExportByJWT checks its result with an account that imports all future exports.
func addExportByJWT(importers int) func(*rig) step {
	return func(r *rig) step {
		exporter, probe := newTenant(), newTenant()
		id := exporter.claims.Subject
		exporter.claims.Exports.Add(&jwt.Export{Subject: "api.>", Type: jwt.Service}, &jwt.Export{Subject: "news.>", Type: jwt.Stream})
		tenants := []tenant{exporter, probe}
		for range importers {
			t := newTenant()
			t.claims.Imports.Add(&jwt.Import{Account: id, Subject: "api.>", Type: jwt.Service}, &jwt.Import{Account: id, Subject: "news.>", Type: jwt.Stream})
			tenants = append(tenants, t)
		}
		o := r.startOperator(tenants...)
		// A server loads an account when its first user connects.
		inParallel(len(tenants), 4, func(i int) { must(nats.Connect(o.url, tenants[i].login(), nats.Timeout(10*time.Second))).Close() })
		echo(r.dial(o.url, exporter.login()), "new.*")
		nc := r.dial(o.url, probe.login())
		return func(i int) {
			subject := fmt.Sprint("new.", i)
			exporter.claims.Exports.Add(&jwt.Export{Subject: jwt.Subject(subject), Type: jwt.Service})
			o.push(exporter)
			probe.claims.Imports = jwt.Imports{{Account: id, Subject: jwt.Subject(subject), Type: jwt.Service}}
			o.push(probe)
			expect(replyTo(nc, subject, "x"), "x")
		}
	}
}

// revokeUser revokes one connected user in each step, in an account with as many earlier
// revocations as other connections.
func revokeUser(others int) func(*rig) step {
	return func(r *rig) step {
		t := newTenant()
		for range others {
			id, _ := t.newUser()
			t.claims.Revoke(id)
		}
		o := r.startOperator(t)
		var last *nats.Conn
		for range others {
			last = r.dial(o.url, t.login())
			subscribeMany(last, 10, "s.%d", "")
		}
		ids, closed := make([]string, r.total), make(chan int, r.total)
		for i := range ids {
			id, login := t.newUser()
			ids[i] = id
			r.dial(o.url, login, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(func(*nats.Conn) { closed <- i }))
		}
		return func(i int) {
			t.claims.Revoke(ids[i])
			o.push(t)
			expect(receive(closed), i)
			check(last.Flush())
		}
	}
}

// amongTenants starts a server on which each of the other accounts has a connection.
func (r *rig) amongTenants(others int, own ...tenant) operator {
	tenants := make([]tenant, others)
	for i := range tenants {
		tenants[i] = newTenant()
	}
	o := r.startOperator(append(own, tenants...)...)
	for _, t := range tenants {
		r.dial(o.url, t.login())
	}
	return o
}

// changeLimit's operation includes the login that checks it.
func changeLimit(others int) func(*rig) step {
	return func(r *rig) step {
		t := newTenant()
		o, login := r.amongTenants(others, t), t.login()
		r.dial(o.url, login)
		return func(i int) {
			t.claims.Limits.Payload = int64(10000 + i)
			o.push(t)
			nc := must(nats.Connect(o.url, login))
			defer nc.Close()
			until("the limit", func() bool { check(nc.Flush()); return nc.MaxPayload() == t.claims.Limits.Payload })
		}
	}
}

// addAccount's operation is the push of a new account and its first login.
func addAccount(others int) func(*rig) step {
	return func(r *rig) step {
		o := r.amongTenants(others)
		return func(int) {
			t := newTenant()
			o.push(t)
			must(nats.Connect(o.url, t.login())).Close()
		}
	}
}

// replaceAccounts removes all accounts in each reload, and adds as many.
func replaceAccounts(accounts int) func(*rig) step {
	return func(r *rig) step {
		url, reload := r.reloadable(func(version int) string {
			return lines(accounts, fmt.Sprintf("A%[1]d_%%[1]d { users: [{user: u%[1]d_%%[1]d, password: p}] }", version))
		})
		subscribeMany(r.dial(url, r.login...), 50*accounts, "s.%d", "")
		return func(i int) {
			reload(i + 1)
			must(nats.Connect(fmt.Sprintf("u%d_0:p@%s", i+1, url))).Close()
		}
	}
}

func accountRows() {
	bothSizes(func(suffix string, times int) {
		add("export-add-reload"+suffix, 1, 1, 1, addExportByReload(200*times))
		add("export-add-jwt"+suffix, 3, 1, 1, addExportByJWT(200*times))
		add("reload-accounts"+suffix, 1, 1, 1, addUserByReload(200*times, 1))
		add("reload-users"+suffix, 1, 1, 1, addUserByReload(1, 500*times))
		add("reload-replace-accounts"+suffix, 1, 1, 1, replaceAccounts(100*times))
		add("account-add-jwt"+suffix, 20, 1, 1, addAccount(200*times))
		add("account-limit-jwt"+suffix, 20, 1, 1, changeLimit(200*times))
		add("revoke-user"+suffix, 4, 1, 1, revokeUser(100*times))
	})
	featureRows()
	linkRows()
}
