package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

const manDir = "/usr/share/man/man1/"

var (
	helpHeading = regexp.MustCompile(`^[A-Z][A-Za-z ]*:$`)
	// These patterns match a command or flag and its description in --help output. Continuation lines are indented further.
	helpCommand = regexp.MustCompile(`^  (\S+) +(.*)`)
	helpFlag    = regexp.MustCompile(`^ {2,6}(-.*?)  +(.*)`)
	roffEscapes = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, "`", `\(ga`, `~`, `\(ti`, `^`, `\(ha`)
)

// manPages returns the man pages of a command and all its subcommands. They are generated from --help, so that this module does not have to
// import the program and track its dependencies.
func (r release) manPages(executable string, command []string, short string) ([]content, error) {
	help, err := output(exec.Command(executable, append(slices.Clone(command), "--help")...))
	if err != nil {
		return nil, err
	}
	page, subcommands, err := r.manPage(command, short, string(help))
	if err != nil {
		return nil, err
	}
	file := pageName(command) + ".1.gz"
	pages := []content{{"man/man1/" + file, manDir + file, compress([]byte(page))}}
	for _, sub := range subcommands {
		below, err := r.manPages(executable, append(slices.Clone(command), sub.term), sub.text)
		if err != nil {
			return nil, err
		}
		pages = append(pages, below...)
	}
	return pages, nil
}

func pageName(command []string) string {
	return strings.Join(append([]string{"sallyport"}, command...), "-")
}

func (r release) manPage(command []string, short, help string) (page string, subcommands []item, err error) {
	name := pageName(command)
	description, rest, ok := strings.Cut(help, "\nUsage:\n")
	if !ok {
		return "", nil, fmt.Errorf("the help of %s has no Usage section: adapt deploy/release/man.go to its format", name)
	}
	sections := helpSections("Usage:\n" + rest)
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s \"Sallyport %s\" \"Sallyport Manual\"\n", strings.ToUpper(name), r.date.Format(time.DateOnly), r.version)
	fmt.Fprintf(&b, ".nh\n.ad l\n.SH NAME\n%s \\- %s\n", roff(name), roff(short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n%s.SH DESCRIPTION\n", verbatim(sections[0].lines))
	for _, line := range strings.Split(strings.TrimSpace(description), "\n") {
		switch {
		case line == "":
			b.WriteString(".PP\n")
		case line[0] == ' ':
			b.WriteString(verbatim([]string{line}))
		default:
			b.WriteString(roff(line) + "\n")
		}
	}
	for _, s := range sections[1:] {
		fmt.Fprintf(&b, ".SH %s\n", strings.NewReplacer("FLAGS", "OPTIONS", "AVAILABLE ", "").Replace(strings.ToUpper(s.heading)))
		switch {
		case strings.HasSuffix(s.heading, "Flags"):
			for _, flag := range s.items(helpFlag) {
				fmt.Fprintf(&b, ".TP\n\\fB%s\\fR\n%s\n", roff(flag.term), roff(flag.text))
			}
		case strings.Contains(s.heading, "Commands"):
			for _, sub := range s.items(helpCommand) {
				fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(name+"-"+sub.term), roff(sub.text))
				subcommands = append(subcommands, sub)
			}
		default:
			b.WriteString(verbatim(s.lines))
		}
	}
	b.WriteString(".SH SEE ALSO\n")
	if len(command) > 0 {
		fmt.Fprintf(&b, ".BR %s (1),\n", roff(pageName(command[:len(command)-1])))
	}
	fmt.Fprintf(&b, ".I %s\n", docDir)
	return b.String(), subcommands, nil
}

// section is a heading of a help text and the indented lines below it.
type section struct {
	heading string
	lines   []string
}

// helpSections splits a help text at its headings. The text must begin with one.
func helpSections(text string) []section {
	var sections []section
	for _, line := range strings.Split(text, "\n") {
		if helpHeading.MatchString(line) {
			sections = append(sections, section{heading: strings.TrimSuffix(line, ":")})
		} else if last := &sections[len(sections)-1]; strings.HasPrefix(line, " ") {
			last.lines = append(last.lines, line)
		}
	}
	return sections
}

type item struct{ term, text string }

func (s section) items(start *regexp.Regexp) []item {
	var items []item
	for _, line := range s.lines {
		if match := start.FindStringSubmatch(line); match != nil {
			items = append(items, item{match[1], match[2]})
		} else if len(items) > 0 {
			items[len(items)-1].text += " " + strings.TrimSpace(line)
		}
	}
	return items
}

func verbatim(lines []string) string {
	return ".nf\n" + roff(strings.Join(lines, "\n")) + "\n.fi\n"
}

// roff escapes text for a man page, so that it prints literally and can be pasted into a shell.
func roff(text string) string {
	text = roffEscapes.Replace(text)
	if strings.HasPrefix(text, ".") {
		return `\&` + text
	}
	return text
}
