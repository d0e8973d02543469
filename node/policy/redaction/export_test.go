package redaction

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// These declarations export the fixtures to the external test package, which compares the product with the reference implementation.

type TestOpener = opener

func RulesOf(t testing.TB, rules ...raftfsm.Redaction) *Rules { return newRules(t, rules...) }

func Samples() map[string][]string { return samples() }

func ClassSearches() map[string]func(text string, found func(from, to int)) {
	all := map[string]func(string, func(int, int)){}
	for name, search := range classes() {
		all[name] = func(text string, found func(from, to int)) {
			for _, m := range search(nil, text) {
				found(m.from, m.to)
			}
		}
	}
	return all
}
