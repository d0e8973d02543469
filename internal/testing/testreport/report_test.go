package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

const sampleTests = `package sample

import ("testing"; "time")

func TestPasses(t *testing.T) { t.Log("chatter") }
func TestSkips(t *testing.T) { t.Log("chatter"); t.Skip("no tool") }
func TestFails(t *testing.T) { t.Run("part", func(t *testing.T) { t.Error("got 1") }) }
func TestCrashes(t *testing.T) { t.Run("part", func(*testing.T) {}); go panic("boom"); time.Sleep(time.Hour) }
`

func TestReportSummarizesPassedSkippedFailedAndCrashedTests(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":           {Data: []byte("module sample\n")},
		"a_test.go":        {Data: []byte(sampleTests)},
		"broken/a_test.go": {Data: []byte("package broken\nvar _ = missing\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args     string
		fails    bool
		want     []string
		unwanted string
	}{
		{"-run Passes|Skips .", false, []string{"ok  \tsample\t", "\nNOT TESTED: sample TestSkips: no tool\n", "1 passed, 0 failed"}, "chatter"},
		{"-run Passes -v .", false, []string{"chatter", "ok  \tsample\t"}, "NOT TESTED"},
		{"-run Passes|Fails .", true, []string{"s)\n    a_test.go:7: got 1\n", "FAIL\tsample", "FAILED: sample\n    TestFails\n"}, "chatter"},
		{"-run Passes|Crashes .", true, []string{"panic: boom", "0 passed, 1 failed"}, "chatter"},
		{"./broken", true, []string{"undefined: missing", "FAILED: sample/broken"}, "ok  "},
		{"-count many .", true, []string{`invalid value "many"`}, "ok  "},
	} {
		t.Run(test.args, func(t *testing.T) {
			var out strings.Builder
			err := run(append([]string{"-C", dir}, strings.Fields(test.args)...), &out)
			if (err != nil) != test.fails || strings.Contains(out.String(), test.unwanted) {
				t.Errorf("err = %v, want failure = %t and no %q in the output:\n%s", err, test.fails, test.unwanted, &out)
			}
			for _, want := range test.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("the output lacks %q:\n%s", want, &out)
				}
			}
		})
	}
}

func TestProgressIsPrintedWhileASlowPackageIsStillRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, goTest := io.Pipe()
		go func() {
			defer goTest.Close()
			time.Sleep(20 * time.Second)
			fmt.Fprintln(goTest, `{"Action":"pass","Package":"m/slow","Test":"TestA"}`)
			fmt.Fprintln(goTest, `{"Action":"output","Package":"m/quick","Output":"ok m/quick\n"}`)
			fmt.Fprintln(goTest, `{"Action":"pass","Package":"m/quick"}`)
			time.Sleep(20 * time.Second)
		}()
		var out strings.Builder
		newReport(&out, nil).follow(events)
		const want = "... \t15s: compiling\nok m/quick\n... \t35s: slow (tests done: 1)\nFAILED: m/slow\nPackages: 1 passed, 1 failed, in 40s\n"
		if out.String() != want {
			t.Errorf("output = %q, want %q", &out, want)
		}
	})
}

func FuzzReportEndsWithASummary(f *testing.F) {
	f.Add(`{"Action":"skip","Package":"p","Test":"T"}` + "\n" + `{"Action":"pass","Package":"p"}` + "\ngo: text")
	f.Fuzz(func(t *testing.T, events string) {
		var out strings.Builder
		newReport(&out, nil).follow(strings.NewReader(events))
		if !strings.Contains(out.String(), "Packages: ") {
			t.Errorf("output = %q, want a summary", &out)
		}
	})
}
