package auditrecord

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
)

// The test fills in Record by reflection, so it fails if a field is added to Record but not to the handwritten JSON encoder.
func TestAuditRecordEncoderWritesEveryField(t *testing.T) {
	full := Record{Time: time.Date(2026, 12, 17, 1, 2, 3, 456789, time.UTC)}
	for v, i := reflect.ValueOf(&full).Elem(), 0; i < v.NumField(); i++ {
		if !v.Field(i).CanSet() {
			continue
		}
		switch f := v.Field(i); f.Kind() {
		case reflect.String:
			f.SetString(strings.Repeat("\"<é\\\n", i%3+1))
		case reflect.Bool:
			f.SetBool(true)
		case reflect.Int64:
			f.SetInt(int64(i + 1))
		case reflect.Uint64:
			f.SetUint(uint64(i + 1))
		case reflect.Slice:
			if f.Type() == reflect.TypeFor[json.RawMessage]() {
				f.SetBytes([]byte(`{"a":[1]}`))
				continue
			}
			f.Set(reflect.ValueOf([]string{"a", "", v.Type().Field(i).Name}))
		case reflect.Map:
			f.Set(reflect.ValueOf(map[string]string{"ref": "refs/heads/\"é", "user": ""}))
		case reflect.Array:
			f.Index(0).SetUint(1)
		case reflect.Struct:
			f.Set(reflect.ValueOf(full.Time))
		default:
			t.Fatalf("field %s has a type that the encoder does not write", v.Type().Field(i).Name)
		}
	}
	full.Chain = ""
	full.UserName, full.Caller = "", "" // Clear the display names, which the audit log deliberately does not store.
	// Clear these two durations, which the audit log does not store because a search computes them.
	full.GatewayMicros, full.ServerMicros = 0, 0
	for _, want := range []Record{full, {}, {Time: full.Time, ID: "1", Kind: KindOutcome, Micros: 5}} {
		var got Record
		if err := json.Unmarshal(want.AppendJSON(nil), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoding gave error %v for %s\ngot  %+v\nwant %+v", err, want.AppendJSON(nil), got, want)
		}
	}
}

func TestDigestIsEncodedAsExactly64HexDigits(t *testing.T) {
	whole := strings.Repeat("0f", 32)
	for text, ok := range map[string]bool{whole: true, "": false, whole[2:]: false, whole + "00": false, "xx" + whole[2:]: false} {
		var d Digest
		err := d.UnmarshalText([]byte(text))
		if (err == nil) != ok {
			t.Errorf("parse %q: error %v, want success %v", text, err, ok)
		}
		if back, _ := d.MarshalText(); ok && string(back) != text {
			t.Errorf("digest %q encodes as %q, want the same", text, back)
		}
	}
}
