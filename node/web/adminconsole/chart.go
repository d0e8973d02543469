package adminconsole

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// chart is a bar chart. Its coordinates are percentages, so that the bars stretch with the page and the text does not.
type chart struct {
	Bars   []bar
	Width  string // of a bar
	Slot   string // the width of an interval
	Levels []tick // on the vertical axis
	Times  []tick
}

type bar struct {
	X, Title, Link string
	// Parts are drawn over each other, the tallest first.
	Parts []barPart
}

type barPart struct{ Y, Height string }

type tick struct{ At, Label, Anchor string }

func percent(fraction float64) string { return strconv.FormatFloat(100*fraction, 'f', 2, 64) + "%" }

// axisTop returns the smallest round number that is at least peak, and whose half is an integer.
func axisTop(peak uint64) uint64 {
	unit := uint64(2)
	for peak/5 > unit {
		unit *= 10
	}
	return max(1, (peak+unit-1)/unit) * unit
}

// shortNumber formats a round number for an axis.
func shortNumber(n uint64) string {
	switch {
	case n >= 1e6:
		return fmt.Sprintf("%gM", float64(n)/1e6)
	case n >= 1e3:
		return fmt.Sprintf("%gk", float64(n)/1e3)
	}
	return strconv.FormatUint(n, 10)
}

// latency formats a duration with its unit, or a dash for none.
func latency(d manifest.Duration) string {
	switch {
	case d == 0:
		return "–"
	case time.Duration(d) >= time.Second:
		return fmt.Sprintf("%.3g\u00a0s", time.Duration(d).Round(100*time.Millisecond).Seconds())
	}
	return millis(d) + "\u00a0ms"
}

// SinceFirstCall drops the intervals before the first call, so that the charts of a new cluster are not nearly empty. It drops them in
// pairs, because the label in the middle of the axis names the start of an interval.
func (v usageView) SinceFirstCall() usageView {
	const fewestBars = 4
	if len(v.Missing) > 0 { // the missing calls may be earlier
		return v
	}
	first := slices.IndexFunc(v.Series, func(f wire.UsageFigures) bool { return f != wire.UsageFigures{} })
	dropped := max(0, min(first, len(v.Series)-fewestBars))
	dropped -= dropped % 2
	v.Series = v.Series[dropped:]
	v.Since = v.Since.Add(time.Duration(dropped) * time.Duration(v.Step))
	return v
}

// Chart returns the chart of a figure: calls, denied, failed or latency.
func (v usageView) Chart(figure string) (c chart) {
	rows, layout := v.Intervals(), "15:04"
	if time.Duration(v.Step) >= 24*time.Hour {
		layout = "Jan 2"
	}
	values := make([][]uint64, len(rows))
	peak := uint64(0)
	slot := 1 / float64(len(rows))
	for i, r := range rows {
		count := map[string]uint64{"calls": r.Calls, "denied": r.Denied, "failed": r.Failed}[figure]
		b := bar{X: percent(float64(i) * slot), Title: number(count) + " " + figure, Link: r.Records(figure)}
		values[i] = []uint64{count}
		if figure == "latency" {
			values[i] = []uint64{uint64(r.P95), uint64(r.P50)}
			b.Title, b.Link = "median "+latency(r.P50)+", p95 "+latency(r.P95), r.Records("calls")
		}
		b.Title = r.Since.Format(layout) + ": " + b.Title
		c.Bars, peak = append(c.Bars, b), max(peak, values[i][0])
	}
	top, label := axisTop(peak), shortNumber
	if figure == "latency" {
		top, label = axisTop(max(peak, uint64(time.Millisecond))), func(n uint64) string { return latency(manifest.Duration(n)) }
	}
	for i := range c.Bars {
		for _, value := range values[i] {
			if height := max(.02, float64(value)/float64(top)); value > 0 { // one call among thousands stays visible
				c.Bars[i].Parts = append(c.Bars[i].Parts, barPart{percent(1 - height), percent(height)})
			}
		}
	}
	c.Width, c.Slot = percent(.8*slot), percent(slot)
	c.Levels = []tick{{At: "0", Label: label(top)}, {At: "50%", Label: label(top / 2)}, {At: "100%", Label: "0"}}
	c.Times = []tick{{"0", v.Since.Format(layout), "start"}, {"50%", rows[len(rows)/2].Since.Format(layout), "middle"}, {"100%", "now", "end"}}
	return c
}
