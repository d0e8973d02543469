package manifest

import "strings"

const (
	maxSuggestedFields = 3
	// lettersPerTypo is the length of text in which one wrong, missing or extra letter still counts as a typo.
	lettersPerTypo = 3
)

// similarFields returns the paths that are closest to a mistyped one. If none is close as a whole, it compares only the last names, so that
// perMinute leads to limits.perMinute.
func (k Kind) similarFields(typed string) []string {
	whole := func(path string) string { return path }
	lastName := func(path string) string { return path[strings.LastIndex(path, ".")+1:] }
	for _, part := range []func(string) string{whole, lastName} {
		var closest []string
		least := (len(part(typed)) + 1) / lettersPerTypo
		for _, f := range k.Fields() {
			switch n := editDistance(strings.ToLower(part(typed)), strings.ToLower(part(strings.TrimSuffix(f.Path, "."+AnyKey)))); {
			case n < least:
				least, closest = n, []string{f.Path}
			case n == least && len(closest) < maxSuggestedFields:
				closest = append(closest, f.Path)
			}
		}
		if len(closest) > 0 {
			return closest
		}
	}
	return nil
}

// editDistance is the Levenshtein distance, in bytes.
func editDistance(a, b string) int {
	previous, current := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range previous {
		previous[j] = j
	}
	for i := range len(a) {
		current[0] = i + 1
		for j := range len(b) {
			replacement := previous[j]
			if a[i] != b[j] {
				replacement++
			}
			current[j+1] = min(replacement, previous[j+1]+1, current[j]+1)
		}
		previous, current = current, previous
	}
	return previous[len(b)]
}
