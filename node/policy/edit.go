package policy

import (
	"fmt"
	"slices"
	"strings"
)

// WithoutStatements returns Cedar text without the statements at the given positions, which count from 1. Everything else, including
// comments, stays as it was written. The result is empty if no statement is left.
func WithoutStatements(text string, positions []int) (string, error) {
	list, err := parse("", text)
	if err != nil {
		return "", err
	}
	left := len(list)
	for i, one := range slices.Backward(list) {
		if !slices.Contains(positions, i+1) {
			continue
		}
		start := one.Position().Offset
		text = text[:start] + strings.TrimLeft(text[start+statementLength(text[start:]):], " \t\r\n")
		left--
	}
	if left == 0 {
		return "", nil
	}
	return text, nil
}

// statementLength returns the length of the valid statement with which text begins: up to the first semicolon outside strings and comments.
func statementLength(text string) int {
	inString := false
	for i := 0; i < len(text); i++ {
		switch {
		case inString && text[i] == '\\':
			i++
		case text[i] == '"':
			inString = !inString
		case inString:
		case strings.HasPrefix(text[i:], "//"):
			i += max(0, strings.IndexByte(text[i:], '\n'))
		case strings.HasPrefix(text[i:], "/*"):
			i += strings.Index(text[i+2:], "*/") + 3
		case text[i] == ';':
			return i + 1
		}
	}
	return len(text)
}

// Forbid returns the Cedar text that forbids one tool to an agent, or to a user if user is set. An empty tool stands for the whole
// upstream.
func Forbid(agent, user, upstream, tool string) string {
	who, what := cedarUID(typeAgent, agent), "in "+cedarUID(typeUpstream, upstream)
	if user != "" {
		who = cedarUID(typeUser, user)
	}
	if tool != "" {
		what = "== " + cedarUID(typeTool, upstream+"/"+tool)
	}
	return fmt.Sprintf("forbid (principal == %s, action, resource %s);\n", who, what)
}
