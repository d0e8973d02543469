package manifest

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// hasField reports whether the type t has a nested field at path, which is a list of JSON field names.
func hasField(t reflect.Type, path []string) bool {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if len(path) == 0 || t.Kind() == reflect.Map {
		return true
	}
	return t.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return name == path[0] && hasField(f.Type, path[1:])
	})
}

func TestEverySettingMentionedInAnErrorOrHintExists(t *testing.T) {
	resources := []Resource{
		&Cluster{}, &IdentityProvider{}, &Team{}, &Upstream{}, &Agent{}, &Role{}, &Policy{}, &Redaction{}, &Check{}, &Toolset{},
	}
	setting := regexp.MustCompile(`\bspec(\.[a-z][A-Za-z]*)+`)
	repository := os.DirFS("../..")
	for _, folder := range []string{"api", "node", "internal/restapi"} {
		checked := 0
		err := fs.WalkDir(repository, folder, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(repository, name)
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
			for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
				for _, path := range setting.FindAllString(literal, -1) {
					checked++
					if !slices.ContainsFunc(resources, func(r Resource) bool { return hasField(reflect.TypeOf(r), strings.Split(path, ".")) }) {
						t.Errorf("%s mentions %s, which no resource has", name, path)
					}
				}
			}
			return err
		})
		if err != nil || checked == 0 {
			t.Fatalf("checked %d mentions of settings in %s, want some (error %v)", checked, folder, err)
		}
	}
}
