package adminconsole

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
)

// mostToolBoxes limits the tools in the form of a tool set. A search leads to the others.
const mostToolBoxes = 3000

func toolsetRoutes() map[string]route {
	changes := changesResource(manifest.KindToolset)
	return map[string]route{
		"GET toolset":  {handle: orAbsent("Toolset", "name", toolsetPage), tab: tabToolSets, teams: changes},
		"POST toolset": {handle: saveToolset, again: toolsetPage, operation: "putToolset", tab: tabToolSets, teams: changes},
	}
}

// toolsetForm is a stored or new tool set, with the changes that the request makes to it.
type toolsetForm struct {
	stored, edited manifest.Toolset
	change         tickChange
	etag, title    string
}

func (q *request) openToolset() (f toolsetForm, err error) {
	draft := client.NewDraft(manifest.KindToolset, q.Value("new"))
	f.title = "New tool set"
	if name := q.Value("name"); name != "" {
		f.title = "Tool set " + name
		if draft, err = q.openDraft(manifest.KindToolset, name); err != nil {
			return f, err
		}
	}
	f.stored, f.etag = *draft.Resource.(*manifest.Toolset), draft.ETag
	f.edited = f.stored
	if q.r.Method == http.MethodPost {
		f.change = compareTicks(q.r.Form["was"], q.r.Form["tick"])
		f.edited.Spec = f.change.applyTo(f.stored.Spec)
		if q.Value("description") != q.Value("described") {
			f.edited.Metadata.Description = q.Value("description")
		}
	}
	return f, nil
}

func saveToolset(q *request) error {
	f, err := q.openToolset()
	if err != nil {
		return err
	}
	if len(f.edited.Spec.Include)+len(f.edited.Spec.Items) == 0 {
		return invalid("A tool set cannot be empty. Tick at least one tool.")
	}
	name := f.edited.Metadata.Name
	return q.propose(proposal{
		Resource: &f.edited, ETag: f.etag, Title: f.title, Next: link("resources/toolsets"), Notice: "The tool set " + name + " is saved.",
		Summary: cmp.Or(textfile.Visible(f.change.describe(f.stored.Spec)), "The tools stay the same."),
	})
}

func toolsetPage(q *request) error {
	f, err := q.openToolset()
	if err != nil {
		return err
	}
	upstreams, err := client.ResourcePage[manifest.Upstream](q.ctx, q.api, manifest.KindUpstream, client.Page{})
	if err != nil {
		return err
	}
	tools, err := q.api.ToolPage(q.ctx, client.ToolQuery{Schemas: true}, client.Page{Limit: mostToolBoxes, Search: q.Value("search")})
	if err != nil {
		return err
	}
	_, rest := splitTicks(f.stored.Spec)
	q.r.Form.Set("description", oneLine(f.edited.Metadata.Description))
	q.Here = link("toolset", "name", q.Value("name"), "search", q.Value("search"))
	return q.render("toolset", f.title, data{
		"Servers": f.listBoxes(upstreams.Items, tools.Items), "Kept": toolsetEntries(rest), "Stored": &f.stored, "ETag": f.etag,
		"Described": oneLine(f.stored.Metadata.Description), "IsPartial": tools.Next != "" || q.HasAny("search"),
	})
}

// oneLine prepares text for an input. The browser would drop its line breaks, which would look like an edit.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// tickBox is the checkbox of a tick.
type tickBox struct {
	Tick                string
	IsTicked, WasTicked bool
}

type toolBox struct {
	tickBox
	Name string
	// Listed is nil if the tool is not among those that the form has read.
	Listed *wire.Tool
	// IsMatched is set if a pattern or a label selects the tool, so that no checkbox could remove it.
	IsMatched bool
}

// serverBoxes holds the checkbox of a whole server, and those of its tools.
type serverBoxes struct {
	tickBox
	Tools  []toolBox
	Exists bool
}

// Chosen counts the tools that the set has without the tick of the whole server.
func (s serverBoxes) Chosen() (n int) {
	for _, t := range s.Tools {
		if t.IsTicked || t.IsMatched {
			n++
		}
	}
	return n
}

// IsInSet reports whether the set has anything of the server.
func (s serverBoxes) IsInSet() bool { return s.IsTicked || s.Chosen() > 0 }

// listBoxes returns a box for every server and tool that exists or has a tick. The servers in the set come first.
func (f toolsetForm) listBoxes(upstreams []*manifest.Upstream, tools []*wire.Tool) []serverBoxes {
	was, rest := splitTicks(f.stored.Spec)
	is, _ := splitTicks(f.edited.Spec)
	ticks := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
	matches := map[string]func(string) bool{}
	for _, u := range upstreams {
		matches[u.Metadata.Name] = references.ToolFilter(&manifest.Toolset{Spec: rest}, u)
		ticks = append(ticks, u.Metadata.Name)
	}
	listed := map[string]*wire.Tool{}
	for _, t := range tools {
		if !toolname.IsPattern(t.Name) { // a tick of such a name would select other tools too
			listed[t.Upstream+"/"+t.Name] = t
		}
	}
	ticks = slices.AppendSeq(ticks, maps.Keys(listed))
	slices.Sort(ticks)

	boxOf := func(tick string) tickBox { return tickBox{Tick: tick, IsTicked: is[tick], WasTicked: was[tick]} }
	servers := map[string]serverBoxes{}
	for _, tick := range slices.Compact(ticks) {
		upstream, tool, isTool := strings.Cut(tick, "/")
		s := serverBoxes{tickBox: boxOf(upstream), Tools: servers[upstream].Tools, Exists: matches[upstream] != nil}
		if isTool {
			s.Tools = append(s.Tools, toolBox{boxOf(tick), tool, listed[tick], s.Exists && matches[upstream](tool)})
		}
		servers[upstream] = s
	}
	var inSet, others []serverBoxes
	for _, name := range slices.Sorted(maps.Keys(servers)) {
		if s := servers[name]; s.IsInSet() {
			inSet = append(inSet, s)
		} else {
			others = append(others, s)
		}
	}
	return append(inSet, others...)
}
