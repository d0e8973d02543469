package telemetry

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/semconv/v1.41.0/mcpconv"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const upstreamKey = "sallyport.upstream"

const (
	// maxSeries limits the series of one metric. Further series are merged into otel.metric.overflow.
	maxSeries = 2000
	// itemSeries is how many series of a metric may carry tool and prompt names. Beyond that, new names are replaced by one placeholder, which
	// leaves series for the upstreams.
	itemSeries = maxSeries / 4 * 3
	otherItem  = "other"
)

// side selects one of the two duration metrics.
type side int

const (
	serverSide side = iota // requests from clients
	clientSide             // requests to upstreams
	sides
)

// seriesStore holds the series of the duration metrics. The SDK cannot remove a series from a histogram, so each upstream has a meter
// provider of its own, which is dropped after the upstream has been deleted. All upstreams share the limits on series.
type seriesStore struct {
	hasUpstream func(name string) bool           // may be nil
	exports     [][]sdkmetric.ManualReaderOption // how each exporter wants its data
	overflow    []metric.RecordOption

	mu     sync.RWMutex              // protects the following
	meters map[string]*upstreamMeter // by upstream, and under "" for requests without one
	series [sides]map[labels]series
}

// upstreamMeter holds the measurements of one upstream.
type upstreamMeter struct {
	durations [sides]metric.Float64Histogram
	readers   []sdkmetric.Reader // in the order of seriesStore.exports
}

// series is a histogram with the attributes of one series, which cost more to build than the rest of recording.
type series struct {
	histogram  metric.Float64Histogram
	attributes []metric.RecordOption
}

func newSeriesStore(hasUpstream func(name string) bool) *seriesStore {
	return &seriesStore{
		hasUpstream: hasUpstream,
		overflow:    []metric.RecordOption{metric.WithAttributes(attribute.Bool("otel.metric.overflow", true))},
		meters:      map[string]*upstreamMeter{},
		series:      [sides]map[labels]series{{}, {}},
	}
}

// addExport returns the source of one exporter's data. Call it before the first measurement.
func (s *seriesStore) addExport(options ...sdkmetric.ManualReaderOption) sdkmetric.Producer {
	s.exports = append(s.exports, options)
	return producer{store: s, export: len(s.exports) - 1}
}

// record adds the duration of an operation to its series.
func (s *seriesStore) record(ctx context.Context, of side, o Operation, failure string, seconds float64) {
	var found series
	var ok bool
	task.Locked(s.mu.RLocker(), func() { found, ok = s.findLocked(of, &o, failure) })
	if !ok {
		found = s.add(of, o, failure)
	}
	found.histogram.Record(ctx, seconds, found.attributes...)
}

// findLocked returns the existing series that counts an operation. It removes the item's name from o if there is no room for more names.
func (s *seriesStore) findLocked(of side, o *Operation, failure string) (series, bool) {
	all := s.series[of]
	if found, ok := all[o.labels(failure)]; ok {
		return found, true
	}
	if s.meters[o.Upstream] == nil { // adding the meter may make room
		return series{}, false
	}
	if len(all) >= itemSeries && o.isNamed() {
		*o = o.unnamed()
		return s.findLocked(of, o, failure)
	}
	if len(all) >= maxSeries-1 {
		return series{s.meters[""].durations[of], s.overflow}, true
	}
	return series{}, false
}

// add returns the series that counts an operation, and creates it if necessary.
func (s *seriesStore) add(of side, o Operation, failure string) series {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, upstream := range []string{"", o.Upstream} {
		if s.meters[upstream] == nil {
			s.dropDeletedLocked() // the series must level off even if nothing collects them
			s.meters[upstream] = s.newMeter()
		}
	}
	found, ok := s.findLocked(of, &o, failure)
	if !ok {
		attributes := metric.WithAttributeSet(attribute.NewSet(o.attributes(failure)...))
		found = series{s.meters[o.Upstream].durations[of], []metric.RecordOption{attributes}}
		s.series[of][o.labels(failure)] = found
	}
	return found
}

// newMeter returns a meter that needs no shutdown, because manual readers start no goroutine.
func (s *seriesStore) newMeter() *upstreamMeter {
	m := &upstreamMeter{}
	options := []sdkmetric.Option{sdkmetric.WithCardinalityLimit(maxSeries)}
	for _, export := range s.exports {
		reader := sdkmetric.NewManualReader(export...)
		m.readers = append(m.readers, reader)
		options = append(options, sdkmetric.WithReader(reader))
	}
	meter := sdkmetric.NewMeterProvider(options...).Meter(scope)
	// These calls fail only for invalid names or bounds, which are constants.
	served, _ := mcpconv.NewServerOperationDuration(meter, buckets())
	called, _ := mcpconv.NewClientOperationDuration(meter, buckets())
	m.durations[serverSide] = served.Inst()
	m.durations[clientSide] = called.Inst()
	return m
}

// buckets returns the latency histogram's bounds. They start lower than OpenTelemetry's conventions advise, because a gateway's own latency
// is below a millisecond.
func buckets() metric.Float64HistogramOption {
	return metric.WithExplicitBucketBoundaries(.0005, .001, .0025, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 120, 300)
}

// dropDeletedLocked frees the meters and series of deleted upstreams.
func (s *seriesStore) dropDeletedLocked() {
	if s.hasUpstream == nil {
		return
	}
	before := len(s.meters)
	maps.DeleteFunc(s.meters, func(upstream string, _ *upstreamMeter) bool { return upstream != "" && !s.hasUpstream(upstream) })
	if len(s.meters) == before {
		return
	}
	for _, all := range s.series {
		maps.DeleteFunc(all, func(key labels, _ series) bool { return s.meters[key.upstream] == nil })
	}
}

// currentMeters returns the meters of the upstreams that exist.
func (s *seriesStore) currentMeters() []*upstreamMeter {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropDeletedLocked()
	return slices.Collect(maps.Values(s.meters))
}

// producer presents the meters of all upstreams to one exporter as a single meter.
type producer struct {
	store  *seriesStore
	export int // the index in seriesStore.exports
}

// Produce implements sdkmetric.Producer.
func (p producer) Produce(ctx context.Context) ([]metricdata.ScopeMetrics, error) {
	var all metricdata.ScopeMetrics
	var failures error
	for _, meter := range p.store.currentMeters() {
		var collected metricdata.ResourceMetrics
		failures = errors.Join(failures, meter.readers[p.export].Collect(ctx, &collected))
		for _, one := range collected.ScopeMetrics {
			all.Scope = one.Scope
			for _, m := range one.Metrics {
				all.Metrics = mergeMetric(all.Metrics, m)
			}
		}
	}
	if len(all.Metrics) == 0 {
		return nil, failures
	}
	return []metricdata.ScopeMetrics{all}, failures
}

// mergeMetric adds the data points of m to the metric of the same name in list, or else appends m.
func mergeMetric(list []metricdata.Metrics, m metricdata.Metrics) []metricdata.Metrics {
	for i := range list {
		if list[i].Name != m.Name {
			continue
		}
		switch data := list[i].Data.(type) {
		case metricdata.Histogram[float64]:
			data.DataPoints = append(data.DataPoints, m.Data.(metricdata.Histogram[float64]).DataPoints...)
			list[i].Data = data
			return list
		case metricdata.ExponentialHistogram[float64]: // OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION selects it
			data.DataPoints = append(data.DataPoints, m.Data.(metricdata.ExponentialHistogram[float64]).DataPoints...)
			list[i].Data = data
			return list
		}
	}
	return append(list, m)
}
