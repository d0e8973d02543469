package route

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Page holds the pagination parameters of a list.
type Page struct {
	Limit int    `query:"limit" minimum:"1" maximum:"5000" doc:"The maximum number of items. The default is all."`
	After string `query:"after" maxLength:"512" doc:"The value of next in the previous page."`
}

// PageOf builds one page from records that are sorted by id. The function made converts a record to a list item, or returns nil to skip it.
// If there can be many records, all should begin at p.After, as raftfsm.From does.
func PageOf[R, D any](p Page, all iter.Seq[R], idOf func(R) string, made func(R) *D) *wire.List[D] {
	list := &wire.List[D]{Items: []*D{}}
	last := ""
	for r := range all {
		id := idOf(r)
		if p.After != "" && id <= p.After {
			continue
		}
		one := made(r)
		if one == nil {
			continue
		}
		if p.Limit > 0 && len(list.Items) == p.Limit {
			list.Next = last
			break
		}
		list.Items = append(list.Items, one)
		last = id
	}
	return list
}

// Has reports whether id falls within the page whose last id is next. An empty next means the last page.
func (p Page) Has(id, next string) bool { return id > p.After && (next == "" || id <= next) }

// SearchPage holds the pagination parameters and a search string.
type SearchPage struct {
	Page
	Search string `query:"search" maxLength:"320" doc:"Only items whose name contains this string, ignoring case."`
}

// Matches reports whether any name contains the search string, ignoring case. It avoids strings.ToLower, because copying 100,000 names
// would take longer than the rest of the request.
func (p SearchPage) Matches(names ...string) bool {
	for _, name := range names {
		for end := len(p.Search); end <= len(name); end++ {
			if strings.EqualFold(name[end-len(p.Search):end], p.Search) {
				return true
			}
		}
	}
	return false
}

// MatchesWords reports whether a name contains each word of the search string, so that "get customer" finds crm/get_customer.
func (p SearchPage) MatchesWords(name string) bool {
	for word := range strings.FieldsSeq(p.Search) {
		if !(SearchPage{Search: word}).Matches(name) {
			return false
		}
	}
	return true
}

// SearchOf builds one page of the records whose id contains the search string.
func SearchOf[R, D any](p SearchPage, all iter.Seq[R], idOf func(R) string, made func(R) *D) *wire.List[D] {
	return PageOf(p.Page, all, idOf, func(r R) *D {
		if !p.Matches(idOf(r)) {
			return nil
		}
		return made(r)
	})
}

// SortedItem is a record with the unique key that orders it in a list.
type SortedItem[R any] struct {
	Key    string
	Record R
}

// NameKey returns a key that sorts by name, ignoring case and accents, and then by id. An empty name sorts last. The key is also the
// position of a page, so paging continues in the right place after that record is renamed or deleted.
func NameKey(name, id string) string {
	const maxNameBytes = 150 // leaves room for a user's id in Page.After
	name = strings.ToLower(WithoutAccents(strings.TrimSpace(name)))
	if len(name) > maxNameBytes {
		name = strings.ToValidUTF8(name[:maxNameBytes], "")
	}
	return cmp.Or(name, string(unicode.MaxRune)) + "\t" + id // a tab sorts before a space, and so "Ann" before "Ann Lee"
}

// SortedPageOf is PageOf for records that are not stored in the list's order. It reorders items.
func SortedPageOf[R, D any](p Page, items []SortedItem[R], made func(R) *D) *wire.List[D] {
	slices.SortFunc(items, func(a, b SortedItem[R]) int { return strings.Compare(a.Key, b.Key) })
	return PageOf(p, slices.Values(items), func(i SortedItem[R]) string { return i.Key }, func(i SortedItem[R]) *D { return made(i.Record) })
}

// WithoutAccents lets a search for "Erdos" find "Erdős", since a helpdesk often hears a name rather than reads it.
func WithoutAccents(text string) string {
	return strings.Map(func(c rune) rune {
		if unicode.Is(unicode.Mn, c) {
			return -1
		}
		return c
	}, norm.NFD.String(text))
}
