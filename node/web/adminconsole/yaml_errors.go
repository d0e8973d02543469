package adminconsole

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// line is one line of a YAML document, with the errors to show beside it.
type line struct {
	Text     string
	Problems []string
}

// asProblems converts the details of an API error to manifest.Problems, which can be located in a document. Other errors are unchanged.
func asProblems(err error) error {
	refused, ok := errors.AsType[*wire.Error](err)
	if !ok || len(refused.Details) == 0 {
		return err
	}
	return refused.Problems()
}

// innerPosition matches the prefix of a Cedar error: the policy's name, and the line and column within its Cedar text.
var innerPosition = regexp.MustCompile(`^[\w-]+:(\d{1,6}):\d+: `)

// annotate splits text into lines and attaches each problem to its line, or to the first line if it has no position.
func annotate(text string, problems manifest.Problems) (lines []line) {
	if len(problems) == 0 {
		return nil
	}
	for one := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		lines = append(lines, line{Text: one})
	}
	for _, p := range problems {
		n := max(p.Line, 1)
		if inner := innerPosition.FindStringSubmatch(p.Message); inner != nil && n < len(lines) &&
			strings.Contains(lines[n-1].Text, ": |") {
			offset, _ := strconv.Atoi(inner[1])
			n += offset
		}
		at := &lines[min(n, len(lines))-1]
		p.At = ""
		at.Problems = append(at.Problems, p.Error())
	}
	return lines
}
