package api

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// RedactionRequest asks for a trial run of a redaction on sample data. The redaction need not be applied.
type RedactionRequest struct {
	Spec   manifest.RedactionSpec `json:"spec"`
	Sample json.RawMessage        `json:"sample" doc:"A tool's structured result, or its arguments."`
}

// RedactedSample is the sample after redaction.
type RedactedSample struct {
	Result   json.RawMessage `json:"result,omitempty" doc:"Hashes are shown as masks."`
	Withheld string          `json:"withheld,omitempty" doc:"The reason, if the whole message would be refused."`
}

func (a *api) registerRedactionCheck(routes table) {
	type checkInput struct{ Body RedactionRequest }
	check := operation(security, http.MethodPost, "/v1/redaction/check", "checkRedaction", "Try a redaction on a sample")
	handle(routes, check, func(_ context.Context, in *checkInput) (*RedactedSample, error) {
		d := manifest.Redaction{Spec: in.Body.Spec}
		d.APIVersion = manifest.APIVersion
		d.Kind = manifest.KindRedaction
		d.Metadata.Name = "sample"
		record := d.Record()
		if problems := append(d.Validate(), CheckRedaction(nil, &record)...); len(problems) > 0 {
			return nil, invalid(problems)
		}
		result, err := redaction.Try(record, jsontext.Value(in.Body.Sample))
		if err != nil {
			return &RedactedSample{Withheld: err.Error()}, nil
		}
		return &RedactedSample{Result: json.RawMessage(result)}, nil
	})
}
