package spreadsheet

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// MatrixSource is the part of the admin API that Matrix reads.
type MatrixSource interface {
	AccessMatrix(context.Context, url.Values) (wire.AccessMatrix, error)
}

// MatrixEntry is a cell of the access matrix, with its row and its column.
type MatrixEntry struct {
	// Type is agent, user or group.
	Type          string `json:"type"`
	ID            string `json:"id"`
	Name          string `json:"name,omitempty"`
	Members       int    `json:"members,omitempty"`
	GroupsUnknown string `json:"groupsUnknown,omitempty"`
	// The cell's Upstream is empty in the only entry of a row whose access is not known at all.
	wire.AccessCell
}

// Notes says what limits the verdict, and whether the permit is unused.
func (e MatrixEntry) Notes() string {
	notes := []string{e.Note}
	if e.GroupsUnknown != "" {
		notes = append(notes, "Groups are unverified: "+e.GroupsUnknown+".")
	}
	if e.Unused {
		notes = append(notes, "Unused.")
	}
	return strings.TrimSpace(strings.Join(notes, " "))
}

// Matrix writes a row for each cell of the access matrix that has access, and returns what the file does not cover. query holds the
// operation's parameters, apart from those for paging.
func Matrix(ctx context.Context, out io.Writer, layout Layout, source MatrixSource, query url.Values) (notes []string, err error) {
	header := []string{"type", "id", "name", "server", "access", "tool count", "known members", "members with access", "notes"}
	err = write(out, layout, header, func(w *writer) (err error) {
		notes, err = EachMatrixEntry(ctx, source, query, func(e MatrixEntry) {
			var members, withAccess string
			if e.Type == "group" {
				members, withAccess = strconv.Itoa(e.Members), strconv.Itoa(e.MembersWithAccess)
			}
			w.addRow(e.Type, e.ID, e.Name, e.Upstream, e.Verdict, e.ToolCount(), members, withAccess, e.Notes())
		})
		for _, note := range notes {
			w.addNote("note", note)
		}
		return err
	})
	return notes, err
}

// EachMatrixEntry passes the cells with access of all pages to take, row by row. It returns what the matrix does not cover.
func EachMatrixEntry(ctx context.Context, source MatrixSource, query url.Values, take func(MatrixEntry)) (notes []string, err error) {
	query = maps.Clone(query)
	query.Set("limit", "200")
	query.Set("sparse", "true")
	query.Set("columns", "100") // for a node that cannot answer sparsely
	query.Del("after")
	for {
		first, entries, err := readMatrixRows(ctx, source, query, &notes)
		if err != nil {
			return nil, err
		}
		for _, row := range first.Rows {
			whole := newMatrixEntry(row)
			if len(entries[whole.ID]) == 0 && row.GroupsUnknown != "" {
				whole.Verdict = wire.VerdictUnknown
				take(whole)
			}
			for _, e := range entries[whole.ID] {
				take(e)
			}
		}
		if first.Next == "" {
			return notes, nil
		}
		query.Set("after", first.Next)
	}
}

// readMatrixRows reads all columns of one page of rows. It returns the first answer, and the entries by the ids of their rows.
func readMatrixRows(
	ctx context.Context, source MatrixSource, query url.Values, notes *[]string,
) (first wire.AccessMatrix, entries map[string][]MatrixEntry, _ error) {
	entries = map[string][]MatrixEntry{}
	for query.Del("afterUpstream"); ; {
		pageCtx, cancel := context.WithTimeout(ctx, pageTimeout)
		page, err := source.AccessMatrix(pageCtx, query)
		cancel()
		if err != nil {
			return first, nil, err
		}
		if !query.Has("afterUpstream") {
			first = page
		}
		for _, note := range page.Notes {
			if !slices.Contains(*notes, note) {
				*notes = append(*notes, note)
			}
		}
		for _, row := range page.Rows {
			e := newMatrixEntry(row)
			for i, cell := range row.Cells {
				if cell.HasAccess() {
					e.AccessCell = cell
					e.Upstream = cmp.Or(cell.Upstream, page.Upstreams[i])
					entries[e.ID] = append(entries[e.ID], e)
				}
			}
		}
		if page.NextUpstream == "" {
			return first, entries, nil
		}
		query.Set("afterUpstream", page.NextUpstream)
	}
}

func newMatrixEntry(row *wire.AccessRow) MatrixEntry {
	e := MatrixEntry{
		Type: "agent", ID: cmp.Or(row.Agent, row.User, row.Group), Name: cmp.Or(row.UserName, row.GroupName), Members: row.Members,
		GroupsUnknown: row.GroupsUnknown,
	}
	if row.User != "" {
		e.Type = "user"
	} else if row.Group != "" {
		e.Type = "group"
	}
	return e
}
