// How a bucket that EnsureBucket has found differs from the one asked for.
//
// Invariant: only properties that were given are compared, and a comparison that cannot be made finds no difference.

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

func (c *Client) warnOfDifferences(ctx context.Context, bucket string, wanted, found *rejoinpb.Properties) {
	var listed *rejoinpb.ListPluginsResponse
	if wanted.GetType() != "" || wanted.GetResolver() != nil || wanted.GetValidator() != nil {
		var err error
		listing := call{effect: reads, kind: kind{method: "List"}}
		listed, err = ask(ctx, c.cluster, listing, func(ctx context.Context, l *link) (*rejoinpb.ListPluginsResponse, error) {
			return l.plugins.List(ctx, &rejoinpb.ListPluginsRequest{})
		})
		if err != nil {
			return
		}
	}
	if names := strings.Join(differences(wanted, found, listed.GetPlugins()), ", "); names != "" {
		message := "rejoin: the bucket exists, and keeps its own " + names + "; to change a bucket, use `rejoin deploy`"
		slog.WarnContext(ctx, message, "bucket", bucket)
	}
}

// differences returns their names. plugins says which version a name means.
func differences(wanted, found *rejoinpb.Properties, plugins []*rejoinpb.PluginStatus) []string {
	names := slices.DeleteFunc(unequalFields(wanted.ProtoReflect(), found.ProtoReflect(), ""), func(path string) bool {
		return path == "type" || strings.HasSuffix(path, ".plugin")
	})
	if asked := wanted.GetType(); asked != "" {
		isMeant, isBuiltIn := means(asked, found.GetResolver().GetPlugin(), plugins)
		// A built-in type has another name than its plugin.
		if found.GetType() == "" || !(isMeant || isBuiltIn && withoutVersion(asked) == found.GetType()) {
			names = append(names, "type")
		}
	}
	for role, bindings := range map[string][2]*rejoinpb.Binding{
		"resolver":  {wanted.GetResolver(), found.GetResolver()},
		"validator": {wanted.GetValidator(), found.GetValidator()},
	} {
		asked := bindings[0].GetPlugin()
		if isMeant, _ := means(asked, bindings[1].GetPlugin(), plugins); asked != "" && !isMeant {
			names = append(names, role)
		}
	}
	slices.Sort(names)
	return names
}

// means reports whether a name or digest means the bound plugin, and whether that is a built-in one.
func means(wanted, bound string, plugins []*rejoinpb.PluginStatus) (isMeant, isBuiltIn bool) {
	isMeant = len(wanted) >= digestPrefixMin && strings.HasPrefix(bound, wanted)
	for _, status := range plugins {
		if plugin := status.GetPlugin(); plugin.GetDigest() == bound {
			// A bucket keeps its version of a built-in plugin when the nodes are upgraded.
			isBuiltIn = strings.HasSuffix(plugin.GetVersion(), "+shipped")
			isNamed := slices.Contains(status.GetReferences(), wanted) || isBuiltIn && withoutVersion(wanted) == plugin.GetName()
			return isMeant || isNamed, isBuiltIn
		}
	}
	return isMeant, false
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
