package oversight

import (
	"context"
	"encoding/json"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

type checkRedactionInput struct{ Body wire.RedactionRequest }

func (a *API) serveCheckRedaction(_ context.Context, in *checkRedactionInput) (*wire.RedactedSample, error) {
	d := manifest.Redaction{Spec: in.Body.Spec}
	d.APIVersion = manifest.APIVersion
	d.Kind = manifest.KindRedaction
	d.Metadata.Name = "sample"
	record := d.Record()
	if problems := append(d.Validate(), resources.CheckRedaction(nil, &record)...); len(problems) > 0 {
		return nil, route.Invalid(problems)
	}
	result, err := redaction.Try(record, jsontext.Value(in.Body.Sample))
	if err != nil {
		return &wire.RedactedSample{Withheld: err.Error()}, nil
	}
	return &wire.RedactedSample{Result: json.RawMessage(result)}, nil
}
