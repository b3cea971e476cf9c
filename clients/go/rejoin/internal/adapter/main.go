// Adapter translates the requests of the conformance script (clients/conformance) into calls of the client.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// latin1 is bytes, which JSON carries as one character each.
type latin1 string

func (l latin1) MarshalText() ([]byte, error) {
	var characters []rune
	for _, b := range []byte(l) {
		characters = append(characters, rune(b))
	}
	return []byte(string(characters)), nil
}

func (l *latin1) UnmarshalText(text []byte) error {
	var bytes []byte
	for _, character := range string(text) {
		bytes = append(bytes, byte(character))
	}
	*l = latin1(bytes)
	return nil
}

type request struct {
	ID                                                        int
	Op, Client, Session, Bucket, Watch, File, Token, Resolver string
	Key, Value, Prefix, Add                                   latin1
	Context                                                   *latin1
	Nodes                                                     []string
	Keys                                                      []latin1
	Items                                                     []request
	N, R, W                                                   *uint32
	Metadata                                                  map[string]string
	PageSize                                                  *uint32        `json:"page_size"`
	TimeoutMs                                                 time.Duration  `json:"timeout_ms"`
	TTLMs                                                     *time.Duration `json:"ttl_ms"`
	CAFile                                                    string         `json:"ca_file"`
	ContentType                                               string         `json:"content_type"`
	Type, Method, Operation, Condition                        string
	Start, End                                                latin1
	Arguments                                                 []any
	Exact, Raw, Reverse                                       bool
	Document, Field                                           string
	Set                                                       map[string]any
	Model                                                     bool
	Kept                                                      bool
	Steps                                                     [][]json.RawMessage
	Dump                                                      string
	IfAbsent                                                  bool `json:"if_absent"`
	Remove                                                    []string
	Edits, Pipelining                                         *bool
	Limit                                                     uint32
	KeysOnly                                                  bool   `json:"keys_only"`
	AllowFailedViews                                          bool   `json:"allow_failed_views"`
	RequestID                                                 latin1 `json:"request_id"`
	Separator                                                 string `json:"collection_separator"`
	RequireFirstPrimary                                       bool   `json:"require_first_primary"`
	OmitValue                                                 bool   `json:"omit_value"`
	WriteTokens                                               *bool  `json:"write_tokens"`
	Zone, Quorum                                              string
	WriteZones                                                *uint32 `json:"write_zones"`
	ReplicasPerZone                                           *uint32 `json:"replicas_per_zone"`
}

type reply map[string]any

var (
	ctx                        = context.Background()
	clients, sessions, watches sync.Map
	classes                    = map[error]string{
		rejoin.ErrRefused: "refused", rejoin.ErrUnavailable: "unavailable", rejoin.ErrUnknownOutcome: "unknown-outcome",
	}
)

func main() {
	var printing sync.Mutex
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var r request
		if err := input.Decode(&r); err != nil {
			log.Fatal(err)
		}
		go func() {
			answer := serve(r)
			answer["id"] = r.ID
			printing.Lock()
			defer printing.Unlock()
			if err := json.NewEncoder(os.Stdout).Encode(answer); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

func serve(r request) reply {
	switch r.Op {
	case "connect":
		return outcome(reply{}, connect(r))
	case "edit":
		return edit(r)
	case "next":
		watch, _ := watches.Load(r.Watch)
		if changes, isFeed := watch.(feed); isFeed {
			return <-changes
		}
		event, err := watch.(*rejoin.Watch).Next(ctx)
		if event.Resync {
			return reply{"resync": true}
		}
		return outcome(reply{"key": latin1(event.Key), "is_live": event.IsLive, "is_early": len(event.Dots) == 0}, err)
	}
	stored, _ := clients.Load(r.Client)
	client := stored.(*rejoin.Client)
	switch {
	case r.Op == "create_bucket":
		properties := &rejoinpb.Properties{
			N: r.N, Edits: r.Edits, Type: r.Type, CollectionSeparator: r.Separator,
			ReplicasPerZone: r.ReplicasPerZone, Quorum: quorumOf(r), WriteZones: r.WriteZones, WriteTokens: r.WriteTokens,
		}
		if r.Exact {
			properties.Exact = &r.Exact
		}
		if r.Resolver != "" {
			properties.Resolver = &rejoinpb.Binding{Plugin: r.Resolver}
		}
		if r.IfAbsent {
			return outcome(reply{}, client.EnsureBucket(ctx, r.Bucket, properties))
		}
		return outcome(reply{}, client.CreateBucket(ctx, r.Bucket, properties))
	case r.Op == "push_plugin":
		wasm, err := os.ReadFile(r.File)
		if err != nil {
			return outcome(nil, err)
		}
		plugin, err := client.PushPlugin(ctx, wasm)
		return outcome(reply{"digest": plugin.GetDigest(), "name": plugin.GetName()}, err)
	case r.Op == "typed":
		view, err := serveTyped(client, r)
		return outcome(reply{"view": view}, err)
	case r.Session != "":
		session, _ := sessions.LoadOrStore([2]string{r.Client, r.Session}, client.Session())
		return serveInBucket(session.(*rejoin.Session).Bucket(r.Bucket), r)
	}
	return serveInBucket(client.Bucket(r.Bucket), r)
}

func connect(r request) error {
	config := rejoin.Config{Nodes: r.Nodes, Token: r.Token, Zone: r.Zone, Timeout: r.TimeoutMs * time.Millisecond}
	config.DisablePipelining = r.Pipelining != nil && !*r.Pipelining
	config.DisableWriteTokens = r.WriteTokens != nil && !*r.WriteTokens
	if r.CAFile != "" {
		pem, err := os.ReadFile(r.CAFile)
		if err != nil {
			return err
		}
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(pem)
	}
	client, err := rejoin.Connect(ctx, config)
	clients.Store(r.Client, client)
	return err
}

func serveInBucket(bucket *rejoin.Bucket, r request) reply {
	results := []reply{}
	switch r.Op {
	case "get":
		return ofRead(bucket.Get(ctx, string(r.Key), getOptions(r)...))
	case "apply":
		return ofApplied(bucket.Apply(ctx, string(r.Key), []byte(r.Operation), writeOptions(r)...))
	case "open":
		if r.Model {
			opened, err := rejoin.OpenAs[*model](ctx, bucket, string(r.Key))
			return keepModel(r.Document, opened, err)
		}
		return open(bucket, r)
	case "restore":
		restored, err := rejoin.RestoreAs[*model](bucket, []byte(r.Dump))
		return keepModel(r.Document, restored, err)
	case "count_field":
		return ofWritten(bucket.Update(ctx, string(r.Key), plusOneIn(r.Field), nil))
	case "count":
		written, err := bucket.Update(ctx, string(r.Key), plusOne, nil)
		return outcome(reply{"unconditional": written.IsUnconditional}, err)
	case "scan":
		within := rejoin.Range{
			Prefix: string(r.Prefix), Start: string(r.Start), End: string(r.End),
			Reverse: r.Reverse, Limit: r.Limit, KeysOnly: r.KeysOnly, AllowFailedViews: r.AllowFailedViews,
		}
		if r.PageSize != nil {
			within.PageSize = *r.PageSize
		}
		for entry, err := range bucket.Scan(ctx, within, getOptions(r)...) {
			if err != nil {
				return outcome(nil, err)
			}
			item := ofRead(entry.Read, nil)
			item["key"] = latin1(entry.Key)
			item["failed"] = entry.Error != ""
			results = append(results, item)
		}
		return reply{"items": results}
	case "put":
		return ofWritten(bucket.Put(ctx, string(r.Key), []byte(r.Value), writeOptions(r)...))
	case "delete":
		return ofWritten(bucket.Delete(ctx, string(r.Key), writeOptions(r)...))
	case "update":
		add := func(value []byte) ([]byte, error) { return union([][]byte{value, []byte(r.Add)}) }
		options := rejoin.UpdateOptions{Quorum: quorumOf(r)}
		if r.WriteZones != nil {
			options.WriteZones = *r.WriteZones
		}
		return ofWritten(bucket.UpdateWith(ctx, string(r.Key), add, union, options))
	case "keys":
		keys := []latin1{}
		for key, err := range bucket.Keys(ctx, string(r.Prefix), optional(r.PageSize, rejoin.WithPageSize)...) {
			if err != nil {
				return outcome(nil, err)
			}
			keys = append(keys, latin1(key))
		}
		return reply{"keys": keys}
	case "batch_get":
		var keys []string
		for _, key := range r.Keys {
			keys = append(keys, string(key))
		}
		for _, result := range bucket.BatchGetWith(ctx, keys, getOptions(r)...) {
			results = append(results, ofRead(result.Answer, result.Err))
		}
		return reply{"results": results}
	case "batch_put":
		var items []rejoin.Item
		for _, item := range r.Items {
			items = append(items, rejoin.Item{Key: string(item.Key), Value: []byte(item.Value), Options: writeOptions(item)})
		}
		for _, result := range bucket.BatchPut(ctx, items) {
			results = append(results, ofWritten(result.Answer, result.Err))
		}
		return reply{"results": results}
	case "batch_apply":
		var items []rejoin.Item
		for _, item := range r.Items {
			items = append(items, rejoin.Item{Key: string(item.Key), Value: []byte(item.Operation), Options: writeOptions(item)})
		}
		for _, result := range bucket.BatchApply(ctx, items) {
			results = append(results, ofApplied(result.Answer, result.Err))
		}
		return reply{"results": results}
	case "feed":
		return follow(bucket, r)
	case "watch":
		watch, err := bucket.WatchPrefix(ctx, string(r.Prefix))
		watches.Store(r.Watch, watch)
		return outcome(reply{}, err)
	}
	return outcome(nil, fmt.Errorf("there is no operation %s", r.Op))
}

func optional[T, Option any](value *T, option func(T) Option) []Option {
	if value == nil {
		return nil
	}
	return []Option{option(*value)}
}

func quorumOf(r request) rejoinpb.Quorum {
	return rejoinpb.Quorum(rejoinpb.Quorum_value["QUORUM_"+strings.ToUpper(r.Quorum)])
}

func getOptions(r request) []rejoin.GetOption {
	options := append(optional(r.R, rejoin.WithR), rejoin.WithReadQuorum(quorumOf(r)))
	if r.Raw {
		options = append(options, rejoin.WithRaw())
	}
	return options
}

func writeOptions(r request) []rejoin.WriteOption {
	options := append(optional(r.W, rejoin.WithW), rejoin.WithContentType(r.ContentType), rejoin.WithMetadata(r.Metadata))
	options = append(options, rejoin.WithWriteQuorum(quorumOf(r)))
	options = append(options, optional(r.WriteZones, rejoin.WithWriteZones)...)
	if r.Context != nil {
		options = append(options, rejoin.WithCausalContext([]byte(*r.Context)))
	}
	if r.TTLMs != nil {
		options = append(options, rejoin.WithTTL(*r.TTLMs*time.Millisecond))
	}
	if r.Condition != "" {
		name := "CONDITION_" + strings.ToUpper(strings.ReplaceAll(r.Condition, "-", "_"))
		options = append(options, rejoin.WithCondition(rejoinpb.Condition(rejoinpb.Condition_value[name])))
	}
	if r.RequestID != "" {
		options = append(options, rejoin.WithRequestID([]byte(r.RequestID)))
	}
	if r.RequireFirstPrimary {
		options = append(options, rejoin.WithFirstPrimary())
	}
	if r.OmitValue {
		options = append(options, rejoin.WithOmitValue())
	}
	return options
}

func plusOne(value []byte) ([]byte, error) {
	count, _ := strconv.Atoi(string(value))
	return []byte(strconv.Itoa(count + 1)), nil
}

func union(sets [][]byte) ([]byte, error) {
	var members []string
	for _, set := range sets {
		members = append(members, strings.FieldsFunc(string(set), func(r rune) bool { return r == ',' })...)
	}
	slices.Sort(members)
	return []byte(strings.Join(slices.Compact(members), ",")), nil
}

func ofRead(read rejoin.Read, err error) reply {
	values := []latin1{}
	for _, value := range read.Values {
		values = append(values, latin1(value.Data))
	}
	answer := reply{"values": values, "context": latin1(read.Context), "zones": read.Zones}
	if len(values) > 0 {
		answer["content_type"], answer["metadata"] = read.Values[0].ContentType, read.Values[0].Metadata
	}
	return outcome(answer, err)
}

func ofWritten(written rejoin.Written, err error) reply {
	answer := reply{"context": latin1(written.Context), "siblings": written.Siblings, "merged": written.Merged != nil, "zones": written.Zones}
	return outcome(answer, err)
}

func ofApplied(applied rejoin.Applied, err error) reply {
	return outcome(reply{"view": latin1(applied.View), "replayed": applied.IsReplayed, "zones": applied.Zones}, err)
}

func outcome(answer reply, err error) reply {
	if err == nil {
		return answer
	}
	answer = reply{"error": "other", "reason": rejoin.Reason(err), "message": err.Error()}
	var failed *rejoin.Error
	if errors.As(err, &failed) {
		answer["error"] = classes[failed.Class]
	}
	var unknown *rejoin.UnknownApplyError
	if errors.As(err, &unknown) {
		answer["request_id"] = latin1(unknown.RequestID)
	}
	return answer
}
