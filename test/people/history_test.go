package people

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// drawsPerHistory is the number of random steps in one generated test sequence (a history). Steps that turn out to be
// impossible and are skipped count too.
const drawsPerHistory = 80

// opening lists the steps with which half of the random sequences begin. They give people access, so that later steps
// have something to revoke.
const opening = "edit-grace; provision; provision; name-group; name-group; join-or-leave; join-or-leave; connect; connect; issue"

type step struct {
	action
	arguments map[string]string
}

type history []step

// drawHistory generates a random sequence of steps. Each sequence uses only some of the actions and people, so that its
// steps affect each other more often.
func drawHistory(seed uint64) (h history) {
	random := rand.New(rand.NewPCG(seed, 0))
	var urn []action
	for _, a := range actions {
		if random.IntN(3) > 0 || strings.HasPrefix(a.name, "undo-") {
			urn = append(urn, slices.Repeat([]action{a}, a.weight)...)
		}
	}
	people := []string{pick(random, choices["who"]), pick(random, choices["who"])}
	if random.IntN(2) == 0 {
		h = parseHistory(opening)
	}
	for range drawsPerHistory {
		h = append(h, step{action: pick(random, urn), arguments: map[string]string{}})
	}
	h.drawArguments(random, people...)
	return h
}

// drawArguments chooses a random value for each argument that a step does not have yet.
func (h history) drawArguments(random *rand.Rand, people ...string) {
	values := maps.Clone(choices)
	values["who"] = people
	for _, s := range h {
		for name := range strings.FieldsSeq(s.action.arguments) {
			if s.arguments[name] == "" {
				s.arguments[name] = pick(random, values[name])
			}
		}
	}
}

func pick[T any](random *rand.Rand, values []T) T { return values[random.IntN(len(values))] }

func (h history) String() string {
	var steps []string
	for _, s := range h {
		text := s.name
		for name := range strings.FieldsSeq(s.action.arguments) {
			if value := s.arguments[name]; value != "" {
				text += " " + name + "=" + value
			}
		}
		steps = append(steps, text)
	}
	return strings.Join(steps, "; ")
}

func parseHistory(text string) (h history) {
	for line := range strings.SplitSeq(text, ";") {
		name, arguments, _ := strings.Cut(strings.TrimSpace(line), " ")
		i := slices.IndexFunc(actions, func(a action) bool { return a.name == name })
		if i < 0 {
			panic("the history has the unknown step " + name)
		}
		s := step{action: actions[i], arguments: map[string]string{}}
		for argument := range strings.FieldsSeq(arguments) {
			key, value, _ := strings.Cut(argument, "=")
			s.arguments[key] = value
		}
		h = append(h, s)
	}
	return h
}
