// Whether a connection goes through the HTTP proxy that the environment names.
//
// Invariant: no connection to loopback does, and a token in plain text never does without a warning.

package rejoin

import (
	"log/slog"
	"net/http"
	"net/url"
)

// proxyFor names the proxy that gRPC would use, without its password. It is empty if there is none.
func proxyFor(address string) string {
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if proxy == nil || isLoopback(address) {
		return ""
	}
	return "the proxy " + proxy.Host + " (from HTTPS_PROXY)"
}

func warnOfPlainToken(address string, config Config) {
	if proxy := proxyFor(address); proxy != "" && config.Token != "" && config.TLS == nil {
		slog.Warn("rejoin: "+proxy+" can read the token; set Config.TLS, or add the node to NO_PROXY", "node", address)
	}
}

// proxyAdvice continues the error of a node that cannot be reached.
func proxyAdvice(address string) string {
	if proxy := proxyFor(address); proxy != "" {
		return "; check " + proxy + ", or add the node to NO_PROXY"
	}
	return ""
}
