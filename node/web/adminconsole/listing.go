package adminconsole

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// The orders of a list. sortByLabel is followed by the label's key.
const (
	sortByName    = "name"
	sortByChanged = "last changed"
	sortByTeam    = "team"
	sortByLabel   = "label "
)

// listing is one page of a filtered and sorted list of resources.
type listing[D any] struct {
	wire.List[D]
	// Orders are the ways in which the list can be sorted.
	Orders []string
	// IsFiltered says that an empty list does not mean that there are no such resources.
	IsFiltered bool
	// Teams are the choices of the filter by team, in which "" means all. It is empty if no team can own these resources.
	Teams []string

	kind      manifest.Kind
	teams     []*manifest.Team
	hasLabels bool
}

// IsEmpty reports whether there is no resource of the kind at all.
func (l listing[D]) IsEmpty() bool { return len(l.Items) == 0 && !l.IsFiltered }

// Headings returns the list's column headings, followed by those of the team and the labels if there are any.
func (l listing[D]) Headings(headings ...string) []string {
	if len(l.teams) > 0 {
		headings = append(headings, "Team")
	}
	if l.hasLabels {
		headings = append(headings, "Labels")
	}
	return headings
}

// ownership holds the cells of a row that say whose a resource is.
type ownership struct {
	HasTeams, HasLabels bool
	Team                string
	Labels              map[string]string
}

// Ownership returns the team and the labels of a resource.
func (l listing[D]) Ownership(meta manifest.Metadata) ownership {
	return ownership{len(l.teams) > 0, l.hasLabels, manifest.OwningTeam(l.teams, l.kind, meta.Name), shownLabels(meta.Labels)}
}

// shownLabels leaves out the digest of an imported server, which means nothing to a reader.
func shownLabels(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	delete(labels, manifest.HostEntryLabel)
	return labels
}

// IsByHand reports whether a listed resource was last edited in the console or by a command.
func (l listing[D]) IsByHand(name string) bool { return slices.Contains(l.ByHand, name) }

// loadTeams reads the teams, and returns the one to which the list is limited. A member starts with their own.
func (l *listing[D]) loadTeams(q *request) (only string, err error) {
	if !slices.Contains(manifest.TeamKinds(), l.kind) {
		return "", nil
	}
	list, err := client.ResourcePage[manifest.Team](q.ctx, q.api, manifest.KindTeam, client.Page{})
	if len(list.Items) == 0 && err == nil {
		return "", nil
	}
	l.teams, l.Teams = list.Items, []string{""}
	for _, t := range l.teams {
		l.Teams = append(l.Teams, t.Metadata.Name)
	}
	if !q.r.Form.Has("team") {
		q.r.Form.Set("team", q.Self.Team)
	}
	return q.Value("team"), err
}

// headed is a pointer to a document, or to its envelope alone.
type headed[D any] interface {
	*D
	Head() *manifest.Envelope
}

// listResources returns the page of a kind's list that the request asks for. path is the address of that list in the console.
func listResources[D any, P headed[D]](q *request, k manifest.Kind, path string) (l listing[D], err error) {
	selector, err := manifest.ParseSelector(q.Value("labels"))
	if err != nil {
		q.report(invalidField("labels", "%v", err))
	}
	l.kind = k
	team, err := l.loadTeams(q)
	if err != nil {
		return l, err
	}
	order, page := cmp.Or(q.Value("sort"), sortByName), q.page()
	// The API pages only by name, so any other filter or order needs the whole list.
	needsAll := len(selector) > 0 || team != "" || order != sortByName
	if needsAll {
		page.Limit, page.After = 0, ""
	}
	l.List, err = client.ResourcePage[D](q.ctx, q.api, k, page)
	if err != nil {
		return l, err
	}
	orders, owners := map[string]bool{}, map[*D]string{}
	if strings.HasPrefix(order, sortByLabel) {
		orders[order] = true
	}
	if len(l.teams) > 0 {
		orders[sortByTeam] = true
	}
	l.Items = slices.DeleteFunc(l.Items, func(d *D) bool {
		meta := P(d).Head().Metadata
		for key := range shownLabels(meta.Labels) {
			orders[sortByLabel+key] = true
			l.hasLabels = true
		}
		owners[d] = manifest.OwningTeam(l.teams, k, meta.Name)
		return !selector.Matches(meta.Labels) || (team != "" && owners[d] != team)
	})
	l.Orders = append([]string{sortByName, sortByChanged}, slices.Sorted(maps.Keys(orders))...)
	l.IsFiltered = len(selector) > 0 || team != "" || page.Search != ""
	if needsAll {
		slices.SortStableFunc(l.Items, func(a, b *D) int {
			x, y := &P(a).Head().Metadata, &P(b).Head().Metadata
			switch key, isLabel := strings.CutPrefix(order, sortByLabel); {
			case isLabel:
				return compareEmptyLast(x.Labels[key], y.Labels[key])
			case order == sortByTeam:
				return compareEmptyLast(owners[a], owners[b])
			case order == sortByChanged:
				return y.Modified.Compare(x.Modified)
			}
			return 0
		})
		l.Items, l.Next = pageAfter(l.Items, q.Value("after"), func(d *D) string { return P(d).Head().Metadata.Name })
	}
	query := url.Values{}
	for _, name := range []string{"search", "team", "labels", "sort", "after"} {
		if q.r.Form.Has(name) {
			query.Set(name, q.Value(name))
		}
	}
	q.Here = strings.TrimSuffix(link(path)+"?"+query.Encode(), "?")
	return l, nil
}

// pageAfter returns the page that follows the item with the name after. If there are more items, next is the name of the page's last one.
func pageAfter[T any](items []T, after string, nameOf func(T) string) (page []T, next string) {
	last := slices.IndexFunc(items, func(item T) bool { return nameOf(item) == after })
	page = items[last+1:]
	if len(page) <= pageSize {
		return page, ""
	}
	return page[:pageSize], nameOf(page[pageSize-1])
}

func compareEmptyLast(x, y string) int {
	if x == "" || y == "" {
		return cmp.Compare(len(y), len(x))
	}
	return cmp.Compare(x, y)
}
