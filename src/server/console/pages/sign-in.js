// Asks for a token, in place of any page, once the node has answered 401.

import { session } from "../data/api.js";
import { form } from "../views/actions.js";
import { h } from "../views/dom.js";
import { code, field, hint, message, notice } from "../views/widgets.js";

export function signInPage({ problem }) {
  const token = h("input", {
    name: "token",
    type: "password",
    required: true,
    autocomplete: "off",
    autofocus: true,
    pattern: "\\s*[!-~]+\\s*",
  });
  const content = h(
    "section",
    { class: "card narrow" },
    h("h1", {}, "Sign in"),
    hint("This cluster requires a token. An operator can create one with ", code("rejoin token new"), "."),
    session.hasToken() && notice("warn", "Your token is no longer accepted:", message(problem.message)),
    form({
      fields: field("Token", token, "It is kept in this tab until you sign out or close the tab."),
      submit: "Sign in",
      run: (values) => session.signIn(values.token.trim()),
    }),
  );
  return { title: "Sign in", content };
}
