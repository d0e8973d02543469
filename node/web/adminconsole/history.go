package adminconsole

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// historyPage lists all revisions, or those of one resource with their diffs.
func historyPage(q *request) error {
	const limit = 20
	of := wire.ResourceName{Kind: manifest.Kind(q.Value("kind")), Name: q.Value("name")}
	query := client.RevisionQuery{Resource: of, Documents: of.Name != ""}
	list, err := q.api.Revisions(q.ctx, query, client.Page{Limit: limit, After: q.Value("after")})
	if err != nil {
		return err
	}
	title := "History"
	if of.Name != "" {
		title = fmt.Sprintf("History of %s %s", of.Kind, of.Name)
	}
	return q.render("history", title, data{"Revisions": list, "Of": of})
}

func revisionPage(q *request) error {
	revision, err := q.api.Revision(q.ctx, q.Value("id"))
	if err != nil {
		return err
	}
	return q.render("revision", "Revision "+revision.ID, data{"Revision": revision})
}

// LastChange returns the newest revision that changed a resource, or nil if the history has none or cannot be read.
func (q *request) LastChange(kind manifest.Kind, name string) *wire.Revision {
	return q.findRecentChange(kind, name, func(*wire.Revision) bool { return true })
}

// PipelineChange returns a recent change of a resource that a pipeline may have made, or nil. The history does not record which program
// wrote, so the sign of a pipeline is an admin token that belongs neither to a user nor to this session.
func (q *request) PipelineChange(kind manifest.Kind, name string) *wire.Revision {
	return q.findRecentChange(kind, name, func(r *wire.Revision) bool { return r.ByServiceToken && r.Token != q.Self.Token })
}

func (q *request) findRecentChange(kind manifest.Kind, name string, matches func(*wire.Revision) bool) *wire.Revision {
	const limit = 10 // restores of backups are listed too
	list, _ := q.api.Revisions(q.ctx, client.RevisionQuery{Resource: wire.ResourceName{Kind: kind, Name: name}}, client.Page{Limit: limit})
	if i := slices.IndexFunc(list.Items, func(r *wire.Revision) bool { return len(r.Changes) > 0 && matches(r) }); i >= 0 {
		return list.Items[i]
	}
	return nil
}

type diffLine struct{ Class, Text string }

// diffLines returns the diff of a resource without its header.
func diffLines(r wire.ChangedResource) (lines []diffLine, err error) {
	text, err := client.Diff(r, "")
	if _, hunks, ok := strings.Cut(text, "\n@@"); ok {
		text = "@@" + hunks
	}
	for line := range strings.Lines(text) {
		class := map[byte]string{'+': "added", '-': "removed", '@': "detail"}[line[0]]
		lines = append(lines, diffLine{class, textfile.Visible(strings.TrimSuffix(line, "\n"))})
	}
	return lines, err
}
