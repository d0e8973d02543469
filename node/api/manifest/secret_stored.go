package manifest

import (
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// StoredSecrets returns the sorted paths of the fields in which r has a placeholder for a stored secret. Headers and URL parameters appear
// by name and not by position, so that the paths of two versions of a resource can be compared.
func StoredSecrets(r Resource) (paths []string) {
	named := map[*Secret]string{}
	if u, ok := r.(*Upstream); ok {
		c := &u.Spec.Credential
		for i, h := range c.Headers {
			named[&c.Headers[i].Value] = "spec.credential.headers." + http.CanonicalHeaderKey(h.Name)
		}
		for i, q := range c.Query {
			named[&c.Query[i].Value] = "spec.credential.query." + q.Name
		}
		for i, key := range c.Path {
			named[&c.Path[i].Value] = "spec.credential.path." + key.Name
		}
		_, query, _ := strings.Cut(u.Spec.URL, "?")
		for parameter := range strings.SplitSeq(query, "&") {
			if strings.HasSuffix(parameter, raftfsm.Hidden) {
				paths = append(paths, "spec.url?"+strings.TrimSuffix(parameter, "="+raftfsm.Hidden))
			}
		}
	}
	for pointer, field := range r.secrets() {
		switch secret, isSecret := field.(*Secret); {
		case !isSecret || !secret.stored:
		case named[secret] != "":
			paths = append(paths, named[secret])
		default:
			paths = append(paths, Problem{Pointer: pointer}.Field())
		}
	}
	slices.Sort(paths)
	return paths
}
