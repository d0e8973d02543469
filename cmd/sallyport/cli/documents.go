package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// documents reads the resource documents that the -f and -R flags name.
type documents struct {
	paths     []string
	recursive bool
	// missing is called for each secret whose valueFrom source is absent. If it is nil, an absent secret is an error.
	missing func(field, problem string)
	// offline is set by commands that send nothing to a node, and so need no valueFrom source.
	offline bool

	tests     []*manifest.Document // the PolicyTest documents, which read does not return
	hostFiles int                  // the number of files of "sallyport host", which are only checked
	seen      map[string]bool      // the files that were read
	skipped   []string             // files in subdirectories that were skipped because -R is not set
	hidden    []string             // directories whose names begin with a dot, which -R leaves out
}

func (d *documents) flags(c *cobra.Command) {
	c.Flags().StringArrayVarP(&d.paths, "filename", "f", nil, "file or directory with documents, - for stdin; may be repeated")
	c.Flags().BoolVarP(&d.recursive, "recursive", "R", false, "read subdirectories too")
}

func (d *documents) checkGiven() error {
	if len(d.paths) == 0 {
		return usagef("-f is missing: name a file or directory with documents")
	}
	return nil
}

// read parses the documents, resolves their secrets and sorts them in apply order. The error lists the problems of all documents.
func (d *documents) read(stdin io.Reader) ([]*manifest.Document, error) {
	var all []*manifest.Document
	var problems manifest.Problems
	d.seen = map[string]bool{}
	for _, path := range d.paths {
		files, err := d.files(path)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			d.seen[filepath.Clean(file)] = true
			found, err := d.readFile(file, stdin)
			var wrong manifest.Problems
			if err != nil && !errors.As(err, &wrong) {
				return nil, err
			}
			all, problems = append(all, found...), append(problems, wrong...)
		}
	}
	problems = append(problems, findDuplicates(all)...)
	if len(problems) > 0 {
		return nil, problems
	}
	all = slices.DeleteFunc(all, func(one *manifest.Document) bool {
		isTest := one.Head().Kind == manifest.KindPolicyTest
		if isTest {
			d.tests = append(d.tests, one)
		}
		return isTest
	})
	if len(all) == 0 && len(d.tests) > 0 {
		return nil, fmt.Errorf("there are only tests in %s: name the files of the resources with -f too", strings.Join(d.paths, ", "))
	}
	if len(all) == 0 && d.hostFiles == 0 {
		return nil, fmt.Errorf("there is no document in %s", strings.Join(d.paths, ", "))
	}
	order := manifest.Kinds()
	slices.SortStableFunc(all, func(x, y *manifest.Document) int {
		return slices.Index(order, x.Head().Kind) - slices.Index(order, y.Head().Kind)
	})
	return all, nil
}

// readFile reads the documents in one file. Relative valueFrom paths are resolved against the file's directory.
func (d *documents) readFile(path string, stdin io.Reader) ([]*manifest.Document, error) {
	name, dir := path, filepath.Dir(path)
	if path == "-" {
		name, dir = "stdin", "."
	}
	text, err := readInput(path, manifest.MaxFile, stdin)
	if err != nil {
		return nil, fmt.Errorf("read documents: %w", err)
	}
	if len(parseTools(text)) > 0 { // the file for --tools may lie among the documents
		return nil, nil
	}
	if isDescription(text) { // so may the file that a server's valueFrom names
		return nil, nil
	}
	if d.offline && host.IsFile(text) {
		d.hostFiles++
		return nil, checkHostFile(name, text)
	}
	found, err := manifest.ParseYAML(name, text)
	var problems manifest.Problems
	if err != nil && !errors.As(err, &problems) {
		return nil, err
	}
	inDir := func(value string) string {
		if filepath.IsAbs(value) {
			return value
		}
		return filepath.Join(dir, value)
	}
	sources := manifest.Sources{
		Optional: d.offline, Env: os.LookupEnv,
		ReadFile:        func(value string) ([]byte, error) { return readSmallFile(inDir(value)) },
		ReadDescription: func(value string) ([]byte, error) { return readDescription(inDir(value)) },
	}
	for _, document := range found {
		if d.missing != nil {
			sources.Missing = func(pointer, problem string) {
				d.missing(reference(document)+strings.ReplaceAll(pointer, "/", "."), problem)
			}
		}
		problems = append(problems, resolveSecrets(document, sources)...)
	}
	if len(problems) > 0 {
		return found, problems
	}
	return found, nil
}

// checkHostFile returns a Problems, so that the other files are checked too.
func checkHostFile(name string, text []byte) error {
	if _, err := host.Parse(name, text); err != nil {
		return manifest.Problems{{Message: err.Error()}}
	}
	return nil
}

// resolveSecrets fills in a document's secrets and its description of a REST API, and then validates it.
func resolveSecrets(d *manifest.Document, sources manifest.Sources) manifest.Problems {
	err := manifest.Resolve(d.Resource, sources)
	if err == nil {
		err = d.ReduceDescription()
	}
	if err == nil {
		err = orNil(d.Validate())
	}
	var problems manifest.Problems
	errors.As(d.Locate(err), &problems)
	return problems
}

func orNil(p manifest.Problems) error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// findDuplicates reports resources that are declared in more than one file. The parser finds duplicates within a file.
func findDuplicates(all []*manifest.Document) manifest.Problems {
	var problems manifest.Problems
	first := map[string]*manifest.Document{}
	for _, d := range all {
		id := reference(d)
		if earlier, ok := first[id]; ok && earlier.File != d.File {
			problems = append(problems, manifest.Problem{At: d.At, Message: fmt.Sprintf("%s is declared at %s already", id, earlier.At)})
		}
		first[id] = d
	}
	return problems
}

// reference returns the name of a resource as output shows it, such as upstream/accounting.
func reference(r manifest.Resource) string {
	return strings.ToLower(string(r.Head().Kind)) + "/" + r.Head().Metadata.Name
}

// readInput reads a text file of at most limit bytes. The path "-" means stdin.
func readInput(path string, limit int, stdin io.Reader) ([]byte, error) {
	if path == "-" {
		return textfile.Read(stdin, limit)
	}
	return textfile.ReadFile(path, limit)
}
