package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// modelServer simulates the upstream "u". Its tool names include the server's version, its host and other inputs, so a wrong tool list
// shows which input is out of date.
type modelServer struct {
	*server
	world *world

	// host is the server's current host name, which changes when the test moves the upstream. Streams opened at a former
	// host get no notifications.
	host           string
	release        toolRelease
	formerReleases []toolRelease
	elicits        map[string]bool // elicits records whether each session supports elicitation.
	// addedTools counts, by session id, the tools that calls of the tool "add" have added to that session.
	addedTools        map[string]int
	changesDuringList bool
	// refusal is the HTTP status with which the server rejects tools/list until the time refusalEnd.
	refusal    int
	refusalEnd time.Time
	// work counts the requests that the server has received, except pings and session deletions.
	work int
}

type toolRelease struct {
	version, elicitingVersion int
	replaced                  time.Time
}

// toolViewer holds the properties of a request that determine which tools the simulated server lists.
type toolViewer struct {
	host, account, session string
	canElicit              bool
}

func (v toolViewer) String() string {
	return fmt.Sprintf("(at %s, elicitation=%t, account=%s, session=%s)", v.host, v.canElicit, v.account, v.session)
}

func canElicit(capabilities string) bool { return strings.Contains(capabilities, `"elicitation"`) }

func newModelServer(w *world) *modelServer {
	s := &modelServer{world: w, host: "host0", elicits: map[string]bool{}, addedTools: map[string]int{}}
	s.server = &server{modern: w.era == modernServer, stateless: w.era == statelessServer, intercept: s.serve}
	return s
}

func (s *modelServer) url() string { return "http://" + s.host + ".example/mcp" }

func (s *modelServer) toolPages(r toolRelease, v toolViewer) [][]string {
	released, own := []string{fmt.Sprint("v", r.version)}, []string{v.host}
	if v.canElicit {
		released = append(released, fmt.Sprint("elicit", r.elicitingVersion))
	}
	if isFirst := v.account == "ann1" || v.account == "bob1"; v.account != "" && !(isFirst && s.world.hasEqualAccounts) {
		own = append(own, v.account)
	}
	if n := s.addedTools[v.session]; n > 0 {
		own = append(own, fmt.Sprintf("added%din%s", n, v.session))
	}
	fixed := []string{"add", "internal", "kept", "secret"}
	if s.world.releasePage == 0 {
		return [][]string{slices.Concat(fixed, own, released)}
	}
	return slices.Insert([][]string{fixed, own}, s.world.releasePage-1, released)
}

func (s *modelServer) pageCount() int { return len(s.toolPages(s.release, toolViewer{})) }

func (s *modelServer) retireRelease() {
	former := s.release
	former.replaced = time.Now()
	s.formerReleases = append(s.formerReleases, former)
}

func (s *modelServer) changeTools() {
	s.retireRelease()
	s.release.version++
}

func (s *modelServer) changeElicitingTool() {
	s.retireRelease()
	s.release.elicitingVersion++
	s.send(s.host+", elicitation=true", toolsChanged)
}

func (s *modelServer) announce() { s.send(s.host+",", toolsChanged) }

func (s *modelServer) refuseLists(status int) {
	s.refusal = status
	s.refusalEnd = time.Now().Add(5 * time.Second)
}

func (s *modelServer) serve(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	var params struct {
		Name, Cursor  string
		Notifications json.RawMessage
	}
	_ = json.Unmarshal(m.Params, &params) // The error is ignored because GET and DELETE requests have no params.
	viewer := toolViewer{host: strings.TrimSuffix(r.Host, ".example"), session: r.Header.Get(mcp.HeaderSession)}
	_, viewer.account, _ = strings.Cut(r.Header.Get("Authorization"), "@")
	viewer.canElicit = s.elicits[viewer.session] || (s.modern && canElicit(string(m.Params)))
	method := cmp.Or(m.Method, r.Method)
	s.world.note(fmt.Sprint("    server gets ", method, " ", viewer))
	if method != "ping" && method != http.MethodDelete {
		s.work++
		if viewer.session != "" && len(s.world.modernUses) > 0 {
			s.world.modernUses = append(s.world.modernUses, time.Now())
		}
	}
	switch {
	case method == "initialize" && s.world.era == sessionServer:
		session := s.begin()
		s.elicits[session] = canElicit(string(m.Params))
		w.Header().Set(mcp.HeaderSession, session)
		s.respond(w, m, `"protocolVersion":"2025-11-25","serverInfo":{"name":"u","version":"1"},"capabilities":{"tools":{"listChanged":true}}`)
	case !s.knows(viewer.session):
		return false
	case method == http.MethodGet:
		s.serveStream(w, r, viewer)
	case method == "subscriptions/listen" && strings.Contains(string(params.Notifications), `"toolsListChanged":true`):
		s.serveStream(w, r, viewer, `"method":"notifications/subscriptions/acknowledged","params":{"notifications":{"toolsListChanged":true}}`)
	case method == "tools/list" && time.Now().Before(s.refusalEnd):
		w.WriteHeader(s.refusal)
	case method == "tools/list":
		// The cursor is the page number. The first request has no cursor, so the ignored error leaves page at 0.
		page, _ := strconv.Atoi(params.Cursor)
		s.respond(w, m, s.listPage(r, viewer, page))
	case method == "tools/call" && params.Name == "add":
		s.addedTools[viewer.session]++
		s.send("session="+viewer.session+")", toolsChanged)
		return false
	default:
		return false
	}
	return true
}

func (s *modelServer) respond(w http.ResponseWriter, m serverMessage, members string) {
	s.world.unlocked(func() { s.reply(w, m, members) })
}

func (s *modelServer) serveStream(w http.ResponseWriter, r *http.Request, viewer toolViewer, first ...string) {
	s.world.unlocked(func() { s.stream(w, r, viewer.String(), first...) })
	s.world.note(fmt.Sprint("    server's stream ends ", viewer))
}

// listPage returns one page of the tool list. It builds the page before it simulates the latency, so a change during that wait makes
// the page arrive out of date.
func (s *modelServer) listPage(r *http.Request, viewer toolViewer, page int) (members string) {
	var tools []string
	for _, name := range s.toolPages(s.release, viewer)[page] {
		tools = append(tools, tool(name))
	}
	padding := ""
	if page == 0 { // a large page is recognized by its text, and a small one is parsed
		padding = strings.Repeat(" ", mcp.MinOutlined)
	}
	members = `"tools":[` + padding + strings.Join(tools, ",") + `]`
	if s.modern {
		members += fmt.Sprint(`,"ttlMs":`, s.world.ttl.Milliseconds())
	}
	latency := s.world.latency
	if page+1 < s.pageCount() {
		members += fmt.Sprintf(`,"nextCursor":"%d"`, page+1)
	} else if s.changesDuringList {
		s.world.note("    server announces new tools during this list")
		s.changesDuringList = false
		s.changeTools()
		s.announce()
		latency = max(latency, time.Millisecond)
	}
	s.world.unlocked(func() { _ = retry.Sleep(r.Context(), latency) })
	return members
}
