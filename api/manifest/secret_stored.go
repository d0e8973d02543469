package manifest

import (
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Placeholder is a place in a document that stands for a stored secret.
type Placeholder struct {
	// Path names headers and URL parameters by name and not by position, so that the paths of two versions of a resource can be compared.
	// A URL can repeat a parameter, and thus a path.
	Path    string
	Pointer string
	// Fill puts a value in the place.
	Fill func(crypto.Secret)
}

// StoredSecrets returns the sorted paths of the placeholders in r.
func StoredSecrets(r Resource) (paths []string) {
	for _, p := range Placeholders(r) {
		paths = append(paths, p.Path)
	}
	return paths
}

// Placeholders returns the placeholders in r, sorted by path.
func Placeholders(r Resource) (all []Placeholder) {
	named := map[*Secret]string{}
	if u, ok := r.(*Upstream); ok {
		for _, f := range u.SecretFields() {
			if f.list != "" {
				named[f.Secret] = "spec.credential." + f.list + "." + f.SentAs
			}
		}
		all = u.Spec.queryPlaceholders()
	}
	fields := r.secrets()
	for _, pointer := range slices.Sorted(maps.Keys(fields)) {
		secret, isSecret := fields[pointer].(*Secret)
		if !isSecret || !secret.stored {
			continue
		}
		path, isNamed := named[secret]
		if !isNamed {
			path = Problem{Pointer: pointer}.Field()
		}
		all = append(all, Placeholder{Path: path, Pointer: pointer, Fill: func(value crypto.Secret) { *secret = NewSecret(value) }})
	}
	slices.SortStableFunc(all, func(x, y Placeholder) int { return strings.Compare(x.Path, y.Path) })
	return all
}

// queryPlaceholders returns the hidden values of the URL's query. They are filled with a value as it is written in a URL.
func (s *UpstreamSpec) queryPlaceholders() (all []Placeholder) {
	address, query, _ := strings.Cut(s.URL, "?")
	parameters := strings.Split(query, "&")
	for i, parameter := range parameters {
		prefix, isHidden := strings.CutSuffix(parameter, raftfsm.Hidden)
		if !isHidden {
			continue
		}
		fill := func(value crypto.Secret) {
			parameters[i] = prefix + strings.NewReplacer("&", "%26", "#", "%23", " ", "%20").Replace(value.ExposeString())
			s.URL = address + "?" + strings.Join(parameters, "&")
		}
		all = append(all, Placeholder{Path: "spec.url?" + strings.TrimSuffix(parameter, "="+raftfsm.Hidden), Pointer: "/spec/url", Fill: fill})
	}
	return all
}
