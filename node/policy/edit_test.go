package policy

import "testing"

const tricky = `@id("a;\"b") permit (principal, action, resource) // one;
  when { /* two; */ resource.name == "é;//" };`

func TestRemovingCedarStatementsLeavesTheRemainingTextUnchanged(t *testing.T) {
	text := "// é\n" + permitAll + "\n" + tricky + "\n// last\n" + noHuge + "\n"
	for _, c := range []struct {
		positions []int
		want      string
	}{
		{[]int{2}, "// é\n" + permitAll + "\n// last\n" + noHuge + "\n"},
		{[]int{3, 1, 1}, "// é\n" + tricky + "\n// last\n"},
		{[]int{1, 2, 3}, ""},
	} {
		if got, err := WithoutStatements(text, c.positions); got != c.want || err != nil {
			t.Errorf("without %v: got %q, %v, want %q", c.positions, got, err, c.want)
		}
	}
}

func FuzzWithoutStatements(f *testing.F) {
	f.Add(tricky + permitAll)
	f.Fuzz(func(t *testing.T, text string) {
		before, err := parse("", text)
		if err != nil || len(before) < 2 {
			return
		}
		rest, _ := WithoutStatements(text, []int{1})
		if after, err := parse("", rest); err != nil || len(after) != len(before)-1 {
			t.Errorf("%q has %d statements (%v), want %d", rest, len(after), err, len(before)-1)
		}
	})
}
