package corpus

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// Definitions returns the JSON of tools named t0, t1 and so on, of 1 to 3 kB each. The same arguments always give the same text.
func Definitions(seed, count int) []string {
	const format = `{"name":"t%d","description":%q,"annotations":{"title":"Tool %[1]d","readOnlyHint":%[3]t},` +
		`"inputSchema":{"type":"object","properties":{%s}}}`
	random, words := rand.New(rand.NewPCG(uint64(seed), 2)), vocabulary()
	tools := make([]string, count)
	for i := range tools {
		fields := make([]string, 3+i%14)
		for k := range fields {
			fields[k] = fmt.Sprintf(`"field%d":{"type":"string","description":%q}`, k, sentence(random, words, 20))
		}
		tools[i] = fmt.Sprintf(format, i, sentence(random, words, 70), i%2 == 0, strings.Join(fields, ","))
	}
	return tools
}
