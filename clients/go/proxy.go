// Whether a connection goes through the HTTP proxy that the environment names.
//
// Invariant: no connection to loopback does, and none that carries a token in plain text.

package rejoin

import (
	"net/http"
	"net/url"
)

func avoidsProxy(address string, config Config) bool {
	return isLoopback(address) || config.Token != "" && config.TLS == nil
}

// proxyAdvice continues the error of a node that cannot be reached. It leaves out the proxy's password.
func proxyAdvice(address string, config Config) string {
	// gRPC asks the same question.
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if proxy == nil || isLoopback(address) {
		return ""
	}
	named := "the proxy " + proxy.Host + " (from HTTPS_PROXY)"
	if avoidsProxy(address, config) {
		return "; " + named + " was not used, because it would see the token; set Config.TLS to use it"
	}
	return "; check " + named + ", or add the node to NO_PROXY"
}
