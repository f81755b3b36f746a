// Renders the login form, which accepts the same credentials as clients use.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { leaveLogin } from "../parts/route.ts";
import { Panel, Problem } from "../parts/shown.tsx";
import { signedLogin } from "./key.ts";
import { logIn, wordsOf } from "./session.ts";

type Way = "user" | "token" | "key" | "none";

const ways: readonly (readonly [Way, string])[] = [
  ["user", "User and password"],
  ["token", "Token"],
  ["key", "Key or credentials file"],
  ["none", "Without credentials"],
];

type Fields = Readonly<Record<string, string>>;

function fieldsOf(way: Way, form: FormData, nonce: string): Fields {
  const text = (name: string): string => String(form.get(name) ?? "").trim();
  const inbox = text("inbox");
  const more = inbox === "" ? {} : { inbox };
  switch (way) {
    case "user":
      return { ...more, user: text("user"), pass: String(form.get("password") ?? "") };
    case "token":
      return { ...more, auth_token: text("token") };
    case "key": {
      const signed = signedLogin(text("key"), nonce);
      if (signed === null) {
        throw new Error("No user nkey found. A user seed begins with SU.");
      }
      return { ...more, ...signed };
    }
    default:
      return more;
  }
}

const isInClear: boolean =
  location.protocol === "http:" && !/^(127\.|localhost$|\[::1\])/.test(location.hostname);

function KeyField(): JSX.Element {
  const [text, setText] = useState("");
  const take = async (file: File | undefined): Promise<void> => setText((await file?.text()) ?? "");
  return (
    <>
      <label>
        File (.creds or .nk)
        <input type="file" onChange={(event) => void take(event.currentTarget.files?.[0])} />
      </label>
      <label>
        or paste its contents
        <textarea
          name="key"
          rows={3}
          spellcheck={false}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      <p class="quiet">
        The key is used for signing in your browser and is never sent to the server.
      </p>
    </>
  );
}

function WayFields({ way }: { readonly way: Way }): JSX.Element | null {
  switch (way) {
    case "user":
      return (
        <>
          <label>
            User
            <input name="user" autocomplete="username" required />
          </label>
          <label>
            Password
            <input name="password" type="password" autocomplete="current-password" />
          </label>
        </>
      );
    case "token":
      return (
        <label>
          Token
          <input name="token" type="password" required />
        </label>
      );
    case "key":
      return <KeyField />;
    default:
      return null;
  }
}

export function Login({ isOpen }: { readonly isOpen: boolean }): JSX.Element {
  const [way, setWay] = useState<Way>(isOpen ? "none" : "user");
  const [problem, setProblem] = useState("");
  const [isBusy, setBusy] = useState(false);
  const submit = async (form: FormData): Promise<void> => {
    setBusy(true);
    setProblem("");
    try {
      const user = way === "user" ? String(form.get("user")) : "";
      await logIn(user, (nonce) => fieldsOf(way, form, nonce));
      leaveLogin();
    } catch (failure) {
      setProblem(wordsOf(failure));
    }
    setBusy(false);
  };
  return (
    <Panel title="Log in">
      <p>
        Log in as an account's user to browse its streams, with the permissions that user has as a
        client. Log in as a system account user to see all servers and to disconnect clients.
      </p>
      <form
        class="login"
        onSubmit={(event) => {
          event.preventDefault();
          void submit(new FormData(event.currentTarget));
        }}
      >
        <label>
          Method
          <select value={way} onChange={(event) => setWay(event.currentTarget.value as Way)}>
            {ways.map(([name, title]) => (
              <option key={name} value={name}>
                {title}
              </option>
            ))}
          </select>
        </label>
        <WayFields way={way} />
        <details>
          <summary>More</summary>
          <label>
            Inbox prefix, if the user may not subscribe to _INBOX
            <input name="inbox" placeholder="_INBOX" />
          </label>
        </details>
        {isInClear && (way === "user" || way === "token") ? (
          <p class="trouble">
            This page was loaded without TLS, so your credentials can be read on the network. Use
            HTTPS.
          </p>
        ) : null}
        <Problem text={problem} />
        <button type="submit" class="main" disabled={isBusy}>
          Log in
        </button>
      </form>
    </Panel>
  );
}
