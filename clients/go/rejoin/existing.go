// How a bucket that EnsureBucket has found differs from the one asked for.
//
// Invariant: only properties that were given are compared, and a comparison that cannot be made is an error.

package rejoin

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// The shortest start of a digest that nodes accept.
const digestPrefixMin = 6

// likeness is how a bound plugin compares with the one asked for.
type likeness int

const (
	anotherPlugin likeness = iota
	anotherVersion
	samePlugin
)

func (c *Client) compareBucket(ctx context.Context, bucket string, wanted, found *rejoinpb.Properties) error {
	var listed *rejoinpb.ListPluginsResponse
	if wanted.GetType() != "" || wanted.GetResolver() != nil || wanted.GetValidator() != nil {
		var err error
		listing := call{effect: reads, kind: kind{method: "List"}}
		listed, err = ask(ctx, c.cluster, listing, func(ctx context.Context, l *link) (*rejoinpb.ListPluginsResponse, error) {
			return l.plugins.List(ctx, &rejoinpb.ListPluginsRequest{})
		})
		if err != nil {
			return err
		}
	}
	const remedy = "; to change a bucket, use `rejoin deploy`"
	lacking, others := differences(wanted, found, listed.GetPlugins())
	if len(lacking) > 0 {
		return refused("BUCKET_DIFFERS", "the bucket "+bucket+" exists without the requested "+strings.Join(lacking, ", ")+remedy)
	}
	if len(others) > 0 {
		slog.WarnContext(ctx, "rejoin: the bucket exists, and keeps its own "+strings.Join(others, ", ")+remedy, "bucket", bucket)
	}
	return nil
}

// differences names the rules that the bucket lacks, and the other properties that differ.
func differences(wanted, found *rejoinpb.Properties, plugins []*rejoinpb.PluginStatus) (lacking, others []string) {
	for _, path := range unequalFields(wanted.ProtoReflect(), found.ProtoReflect(), "") {
		like := anotherVersion
		switch path {
		case "type":
			like = typeLikeness(wanted.GetType(), found, plugins)
		case "resolver.plugin":
			like, _ = pluginLikeness(wanted.GetResolver().GetPlugin(), found.GetResolver().GetPlugin(), plugins)
		case "validator.plugin":
			like, _ = pluginLikeness(wanted.GetValidator().GetPlugin(), found.GetValidator().GetPlugin(), plugins)
		}
		switch name := strings.TrimSuffix(path, ".plugin"); {
		case like == anotherPlugin, path == "edits" && wanted.GetEdits(), path == "exact" && wanted.GetExact():
			lacking = append(lacking, name)
		case like == anotherVersion:
			others = append(others, name)
		}
	}
	slices.Sort(lacking)
	slices.Sort(others)
	return lacking, others
}

func typeLikeness(wanted string, found *rejoinpb.Properties, plugins []*rejoinpb.PluginStatus) likeness {
	if found.GetType() == "" {
		return anotherPlugin
	}
	like, isBuiltIn := pluginLikeness(wanted, found.GetResolver().GetPlugin(), plugins)
	// A built-in type has another name than its plugin.
	if isBuiltIn && withoutVersion(wanted) == found.GetType() {
		return samePlugin
	}
	return like
}

// pluginLikeness compares a name or digest with the bound plugin, and reports whether that is a built-in one.
func pluginLikeness(wanted, bound string, plugins []*rejoinpb.PluginStatus) (like likeness, isBuiltIn bool) {
	wantedName, boundName := withoutVersion(wanted), ""
	for _, status := range plugins {
		plugin := status.GetPlugin()
		isWanted := slices.Contains(status.GetReferences(), wanted) ||
			len(wanted) >= digestPrefixMin && strings.HasPrefix(plugin.GetDigest(), wanted)
		if isWanted {
			wantedName = plugin.GetName()
		}
		if plugin.GetDigest() == bound {
			boundName, isBuiltIn = plugin.GetName(), strings.HasSuffix(plugin.GetVersion(), "+shipped")
			// A bucket keeps its version of a built-in plugin when the nodes are upgraded.
			if isWanted || isBuiltIn && withoutVersion(wanted) == boundName {
				return samePlugin, isBuiltIn
			}
		}
	}
	if wantedName == boundName {
		return anotherVersion, isBuiltIn
	}
	return anotherPlugin, isBuiltIn
}

func withoutVersion(reference string) string {
	name, _, _ := strings.Cut(reference, "@")
	return name
}

// unequalFields returns the paths of the fields that are set in wanted, and have another value in found.
func unequalFields(wanted, found protoreflect.Message, prefix string) (paths []string) {
	wanted.Range(func(field protoreflect.FieldDescriptor, asked protoreflect.Value) bool {
		path, actual := prefix+string(field.Name()), found.Get(field)
		if part, isMessage := asked.Interface().(protoreflect.Message); isMessage {
			paths = append(paths, unequalFields(part, actual.Message(), path+".")...)
		} else if !asked.Equal(actual) {
			paths = append(paths, path)
		}
		return true
	})
	return paths
}
