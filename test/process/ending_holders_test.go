package process

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// holder is something that holds on to a credential, a name or a permission. hold creates it before the end, and returns the check that
// runs once calls work again.
type holder struct {
	name      string
	hold      func(*desk) (check func())
	needsHost bool
}

var holders = []holder{
	{name: "session at the server's address", hold: func(d *desk) func() { return d.holdSession(d.direct("sessions").initialize()) }},
	{name: "session at the merged address", hold: func(d *desk) func() { return d.holdSession(d.merged("sessions").initialize()) }},
	{name: "session at a tool set", hold: func(d *desk) func() {
		c := d.merged("sessions")
		c.path = "/mcp/sets/" + d.name
		return d.holdSession(c.initialize())
	}},
	{name: "session for a stateless client", hold: func(d *desk) func() { return d.holdSession(d.direct("sessions")) }},
	{name: "token or connection", hold: (*desk).holdConnection},
	{name: "cached list", hold: (*desk).holdLists},
	{name: "stream", hold: (*desk).holdStreams},
	{name: "task", hold: (*desk).holdTask},
	{name: "request state", hold: (*desk).holdRequestState},
	{name: "approval", hold: (*desk).holdApproval},
	{name: "pin", hold: (*desk).holdPin},
	{name: "reservation of a cap", hold: (*desk).holdReservation},
	{name: "stdio process", hold: (*desk).holdProcess, needsHost: true},
	{name: "usage", hold: (*desk).holdUsage},
}

// direct returns a client of an upstream's own address, at the edge.
func (d *desk) direct(suffix string) mcpClient {
	return mcpClient{office: d.office, node: d.nodes[1], token: &d.token, path: "/mcp/" + d.name + "-" + suffix}
}

// merged returns a client of /mcp, at the edge.
func (d *desk) merged(suffix string) mcpClient {
	name := d.name + "-" + suffix
	return mcpClient{office: d.office, node: d.nodes[1], token: &d.token, path: "/mcp?upstreams=" + name, prefix: name + "__"}
}

func (d *desk) onBothNodes(clients ...mcpClient) (all []mcpClient) {
	for _, c := range clients {
		for _, n := range d.nodes {
			c.node = n
			all = append(all, c)
		}
	}
	return all
}

// assertContains checks whether a response has a text.
func (d *desk) assertContains(got, text string, want bool) {
	d.t.Helper()
	if strings.Contains(got, text) != want {
		d.t.Errorf("got %.400s; whether it has %q is %t, want %t", got, text, !want, want)
	}
}

// callAsAccount checks that a call runs once, with the present account alone. It returns the server's session.
func (d *desk) callAsAccount(c mcpClient, tool string) (session string) {
	d.t.Helper()
	before := d.server.countCalls(tool)
	got := c.call(tool)
	if strings.Contains(got, "has lost this session") && d.way.loss != nothingLost {
		got = c.call(tool)
	}
	d.assertContains(got, fmt.Sprintf("as %s, sent by %[1]s,", d.account), true)
	if runs := d.server.countCalls(tool) - before; runs > 1 {
		d.t.Errorf("the call ran %d times, want once", runs)
	}
	_, session, _ = strings.Cut(memberOf(got, "text"), "in session ")
	return session
}

func (d *desk) holdSession(client mcpClient) func() {
	before := map[mcpClient]string{}
	for _, c := range d.onBothNodes(client) {
		before[c] = d.callAsAccount(c, "whoami")
	}
	return func() {
		for c, old := range before {
			if d.way.loss == callerRemoved && c.session != "" {
				d.assertContains(c.call("whoami"), "no_such_session", true)
				continue
			}
			session := d.callAsAccount(c, "whoami")
			d.assertContains(session, old, d.way.loss == nothingLost)
			d.assertContains(d.callAsAccount(c, "whoami"), session, true)
		}
	}
}

func (d *desk) holdConnection() func() {
	call := func() {
		for _, c := range d.onBothNodes(d.direct("stateless")) {
			d.callAsAccount(c, "whoami")
		}
	}
	call()
	return call
}

func (d *desk) holdLists() func() {
	list := func() {
		for _, c := range d.onBothNodes(d.direct("sessions"), d.direct("stateless"), d.merged("sessions"), d.merged("stateless")) {
			d.assertContains(bodyOf(c.ask("tools/list", "")), "only_for_"+d.account, true)
		}
	}
	list()
	return list
}

// holdStreams checks the clients' streams, and all that the server has. A client of /mcp keeps its stream, since that has no credential.
func (d *desk) holdStreams() func() {
	var streams []context.Context
	for _, c := range d.onBothNodes(d.direct("sessions"), d.direct("stateless")) {
		streams = append(streams, c.listen(), c.initialize().listen())
	}
	merged := d.merged("sessions").listen()
	for _, r := range d.server.openStreams() {
		if d.way.loss != callerRemoved && d.way.loss != nothingLost { // some of them are not the agent's own, or close when they are idle
			streams = append(streams, r.Context())
		}
	}
	isOpen := func(stream context.Context) bool { return stream.Err() == nil }
	return func() {
		if d.way.loss == callerRemoved {
			streams = append(streams, merged)
		} else if !isOpen(merged) {
			d.t.Error("the stream at /mcp is closed, want it open")
		}
		if d.way.loss != nothingLost {
			d.await("the old streams to close", func() bool { return !slices.ContainsFunc(streams, isOpen) })
		} else if closed := slices.DeleteFunc(streams, isOpen); len(closed) > 0 {
			d.t.Errorf("%d streams are closed, want none", len(closed))
		}
	}
}

// holdTask expects a task to outlast a replacement, as a running call does.
func (d *desk) holdTask() func() {
	tasks := map[mcpClient]string{}
	for _, c := range d.onBothNodes(d.direct("stateless"), d.merged("stateless")) {
		tasks[c] = memberOf(c.call("task"), "taskId")
	}
	poll := func(want string) {
		for c, id := range tasks {
			d.assertContains(bodyOf(c.ask("tasks/get", id, `"taskId":"`+id+`"`)), want, true)
		}
	}
	poll("working")
	if d.way.loss == nothingLost || d.way.loss == accountReplaced {
		return func() { poll("working") }
	}
	return func() { poll("no such task") }
}

// holdRequestState expects a state to outlast the account, because a server may ask for input just to have the user connect again.
func (d *desk) holdRequestState() func() {
	client := d.direct("stateless")
	state := `"requestState":"` + memberOf(client.call("ask"), "requestState") + `"`
	return func() {
		for _, c := range d.onBothNodes(client) {
			d.assertContains(c.call("ask", state), "is not valid", d.way.loss == upstreamRemoved || d.way.loss == callerRemoved)
		}
	}
}

func (d *desk) holdApproval() func() {
	c := d.direct("stateless")
	d.press(regexp.MustCompile(`/approvals/\w+`).FindString(c.call("guarded")), "approve", "")
	return func() {
		if d.way.loss == nothingLost {
			d.callAsAccount(c, "guarded")
		} else {
			d.assertContains(c.call("guarded"), "/approvals/", true)
		}
	}
}

// holdPin expects the approval of a tool's definition to end only with its upstream.
func (d *desk) holdPin() func() {
	isApproved := func() bool {
		tools := d.admin(http.MethodGet, "/tools?upstream="+d.name+"-pinned", "")
		_, tool, _ := strings.Cut(tools, `"only_for_old"`)
		return strings.HasPrefix(memberOf(tool, "approved"), "true")
	}
	bodyOf(d.direct("pinned").ask("tools/list", ""))
	d.await("the first tools to be approved", isApproved)
	return func() {
		if got, want := isApproved(), d.way.loss != upstreamRemoved; got != want {
			d.t.Errorf("the old tool is approved: %t, want %t", got, want)
		}
	}
}

const dailyCap = 3

// holdReservation expects the day's count to stay, because a cap is a restriction, and the remaining calls to use the present account.
func (d *desk) holdReservation() func() {
	day := time.Now().UTC().Day()
	c := d.direct("stateless")
	d.callAsAccount(c, "capped")
	return func() {
		d.callAsAccount(c, "capped")
		for _, c := range d.onBothNodes(c, c) {
			c.call("capped")
		}
		if got := d.server.countCalls("capped"); got != dailyCap && time.Now().UTC().Day() == day {
			d.t.Errorf("%d calls ran today, want %d", got, dailyCap)
		}
	}
}

// holdProcess leaves a revoked agent's process to the host, which stops it when its assertion expires.
func (d *desk) holdProcess() func() {
	c := d.direct("stdio").initialize()
	old := d.callAsAccount(c, "whoami")
	return func() {
		if d.way.loss == callerRemoved {
			c = d.direct("stdio").initialize()
		}
		isSameCaller := d.way.loss == nothingLost || d.way.name == "revoke the agent"
		if process := d.callAsAccount(c, "whoami"); (process == old) != isSameCaller {
			d.t.Errorf("the process was %s and is %s, want the same: %t", old, process, isSameCaller)
		}
		if pid, _ := strconv.Atoi(old); pid > 0 && d.account != "old" {
			d.await("the process with the old key to exit", func() bool { return syscall.Kill(pid, 0) != nil })
		}
	}
}

// holdUsage expects earlier calls to stay counted under their names, because usage is a summary of the audit log.
func (d *desk) holdUsage() func() {
	call := func() {
		for _, c := range d.onBothNodes(d.direct("stateless")) {
			d.callAsAccount(c, "counted")
		}
	}
	call()
	return func() {
		call()
		d.await("usage to count 4 calls", func() bool {
			return memberOf(d.admin(http.MethodGet, "/usage?upstream="+d.name+"-stateless&tool=counted&agent="+d.name, ""), "allowed") == "4"
		})
	}
}
