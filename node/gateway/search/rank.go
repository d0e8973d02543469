package search

import (
	_ "embed"
	"math"
	"slices"
	"strings"
	"sync"
)

const (
	k1, b = 1.2, 0.3 // BM25 parameters; b is low because a long description is no less relevant to its tool

	// synonymWeight is the weight of a synonym, relative to the query word.
	synonymWeight = 0.8
	// A tool also scores for its upstream, because the words that identify a system are often missing from the tool that does the job. Each
	// matching tool gains the fraction upstreamShare of how well the upstream's tools match as a whole, and upstreamNameBonus if the query
	// names the upstream.
	upstreamShare, upstreamNameBonus = 0.6, 4

	// exactNameBonus exceeds any score that words can give.
	exactNameBonus = 1e5

	maxQueryWords = 32
	minPrefix     = 4 // the fewest letters with which a query word can match the start of an upstream's name, as "mongo" does "mongodb"
)

// relatedWords lists software synonyms, one group per line.
//
//go:embed related.txt
var relatedWords string

var related = sync.OnceValue(func() map[string][]string {
	of := map[string][]string{}
	for line := range strings.Lines(relatedWords) {
		words := stemmer{}.words(line)
		for _, word := range words {
			of[word] = append(of[word], words...)
		}
	}
	return of
})

// term is a query word or one of its synonyms.
type term struct {
	word   string
	weight float32
}

type query struct {
	terms   [][]term // for each query word: the word, then its synonyms
	average float32  // the average tool length

	scores, ofWord []float32 // each tool's total score and its score for the current word; reused for each index
}

// Rank returns up to limit tools that match text, best first. Tools whose name is text come before all others. A tool that matches no word
// is never returned.
func Rank(indexes []*Index, text string, limit int) (best []Tool) {
	q := newQuery(indexes, text)
	name := strings.ToLower(strings.Trim(text, " \t\n`'\""))
	var bestScores []float32
	for _, x := range indexes {
		scores := q.score(x)
		for _, i := range x.byName[name] {
			scores[i] += exactNameBonus
		}
		for i, score := range scores {
			at := len(best)
			for at > 0 && bestScores[at-1] < score {
				at--
			}
			if score > 0 && at < limit {
				kept := min(len(best), limit-1)
				best, bestScores = slices.Insert(best[:kept], at, x.tools[i]), slices.Insert(bestScores[:kept], at, score)
			}
		}
	}
	return best
}

// newQuery splits text into words, adds their synonyms, and weighs each by its inverse document frequency in the indexes.
func newQuery(indexes []*Index, text string) *query {
	var tools, length float32
	for _, x := range indexes {
		tools, length = tools+float32(len(x.tools)), length+x.length
	}
	idf := func(word string) float32 {
		var n float32
		for _, x := range indexes {
			n += float32(len(x.postings[word]))
		}
		return float32(math.Log1p(float64((tools - n + 0.5) / (n + 0.5))))
	}
	q, words := &query{average: length / max(tools, 1)}, stemmer{}.words(text)
	words = append(words[:min(len(words), maxQueryWords)], joined(text)...)
	words = slices.Compact(slices.Sorted(slices.Values(words)))
	for _, word := range words {
		terms := []term{{word, idf(word)}}
		for _, other := range related()[word] {
			if !slices.Contains(words, other) { // a rare synonym must not outweigh the query word
				terms = append(terms, term{other, synonymWeight * min(idf(other), terms[0].weight)})
			}
		}
		q.terms = append(q.terms, terms)
	}
	return q
}

// score returns the score of each tool in x. The slice is valid until the next call.
func (q *query) score(x *Index) []float32 {
	q.scores = append(q.scores[:0], make([]float32, len(x.tools))...)
	var server, named float32
	for _, terms := range q.terms {
		q.ofWord = append(q.ofWord[:0], make([]float32, len(x.tools))...)
		var best float32
		for _, t := range terms {
			for _, p := range x.postings[t.word] {
				score := t.weight * p.count * (k1 + 1) / (p.count + k1*(1-b+b*x.lengths[p.tool]/q.average))
				if gain := score - q.ofWord[p.tool]; gain > 0 {
					q.ofWord[p.tool] = score
					q.scores[p.tool] = q.scores[p.tool] + gain
					best = max(best, score)
				}
			}
		}
		server += best
		for _, part := range x.name {
			if word := terms[0].word; part == word || (len(word) >= minPrefix && strings.HasPrefix(part, word)) {
				named += upstreamNameBonus / float32(len(x.name))
			}
		}
	}
	for i, score := range q.scores {
		if score > 0 {
			q.scores[i] += upstreamShare*server + named
		}
	}
	return q.scores
}
