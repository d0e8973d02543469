package manifest

import "github.com/sallyport-gateway/sallyport/raftfsm"

// TeamPrefix returns the prefix that makes a new name a team's own. It is empty if none is needed, or if the team has none.
func TeamPrefix(t *raftfsm.Team, k Kind, name string) string {
	if t == nil || Owns(t, k, name) {
		return ""
	}
	for _, pattern := range t.Owns {
		if _, prefix, isPrefix := pattern.Split(); isPrefix && Owns(t, k, prefix+name) {
			return prefix
		}
	}
	return ""
}
