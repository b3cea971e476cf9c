// Whether a connection goes through the HTTP proxy that the environment names.
//
// Invariant: no connection to loopback does, and a token in plain text never does.

package rejoin

import (
	"net/http"
	"net/url"
)

// proxyFor names the proxy of a node, without its password. It is empty if there is none.
func proxyFor(address string) string {
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if proxy == nil || isLoopback(address) {
		return ""
	}
	return "the proxy " + proxy.Host + " (from HTTPS_PROXY)"
}

// tokenExposure is the refusal of a node to which the token cannot travel safely. Otherwise it is nil.
func tokenExposure(address string, config Config) *Error {
	if config.Token == "" || config.TLS != nil || isLoopback(address) {
		return nil
	}
	message := "the token would travel to " + address + " in plain text"
	if proxy := proxyFor(address); proxy != "" {
		return refused("", message+" through "+proxy+"; set Config.TLS, or add the node to NO_PROXY")
	}
	if !config.PrivateNetwork {
		return refused("", message+"; set Config.TLS or Config.PrivateNetwork")
	}
	return nil
}

// proxyAdvice continues the error of a node that cannot be reached.
func proxyAdvice(address string) string {
	if proxy := proxyFor(address); proxy != "" {
		return "; check " + proxy + ", or add the node to NO_PROXY"
	}
	return ""
}
