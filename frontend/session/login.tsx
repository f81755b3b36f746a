// Renders the login form, which accepts the same credentials as clients use.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { ErrorText, Panel } from "../ui/format.tsx";
import { leaveLogin } from "../ui/route.ts";
import { signedLogin } from "./nkey-login.ts";
import { logIn } from "./session.ts";

type Method = "user" | "token" | "key" | "none";

const methods: readonly (readonly [Method, string])[] = [
  ["user", "User and password"],
  ["token", "Token"],
  ["key", "Key or credentials file"],
  ["none", "Without credentials"],
];

/** The server does not tell a client why it rejects a login. Its log does. */
const rejections: Readonly<Record<Method, string>> = {
  user: "The user name or the password is wrong, or this user may not connect",
  token: "The token is wrong or has expired",
  key: "The server does not know this key, or its JWT has expired or was revoked",
  none: "This server needs credentials",
};

type Fields = Readonly<Record<string, string>>;

function fieldsOf(method: Method, form: FormData, nonce: string): Fields {
  const text = (name: string): string => String(form.get(name) ?? "").trim();
  const inbox = text("inbox");
  const more = inbox === "" ? {} : { inbox };
  switch (method) {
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

const isPlaintext: boolean =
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

function MethodFields({ method }: { readonly method: Method }): JSX.Element | null {
  switch (method) {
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

interface LoginProps {
  /** The server needs no credentials. */
  readonly isOpen: boolean;
  onDone?(): void;
}

export function LoginForm({ isOpen, onDone }: LoginProps): JSX.Element {
  const [method, setMethod] = useState<Method>(isOpen ? "none" : "user");
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const submit = async (form: FormData): Promise<void> => {
    setBusy(true);
    setError("");
    try {
      const user = method === "user" ? String(form.get("user")) : "";
      await logIn(user, (nonce) => fieldsOf(method, form, nonce));
      onDone?.();
    } catch (failure) {
      const text = errorMessage(failure);
      setError(text === "Authorization Violation" ? `${rejections[method]} (${text}).` : text);
    }
    setBusy(false);
  };
  return (
    <form
      class="login"
      onSubmit={(event) => {
        event.preventDefault();
        void submit(new FormData(event.currentTarget));
      }}
    >
      <label>
        Method
        <select value={method} onChange={(event) => setMethod(event.currentTarget.value as Method)}>
          {methods.map(([name, title]) => (
            <option key={name} value={name}>
              {title}
            </option>
          ))}
        </select>
      </label>
      <MethodFields method={method} />
      <details>
        <summary>More</summary>
        <label>
          Inbox prefix, if the user may not subscribe to _INBOX
          <input name="inbox" placeholder="_INBOX" />
        </label>
      </details>
      {isPlaintext && (method === "user" || method === "token") ? (
        <p class="error">
          This page was loaded without TLS, so your credentials can be read on the network. Use
          HTTPS.
        </p>
      ) : null}
      <ErrorText text={error} />
      <button type="submit" class="main" disabled={isBusy}>
        Log in
      </button>
    </form>
  );
}

export function Login({ isOpen }: LoginProps): JSX.Element {
  return (
    <Panel title="Log in">
      <p>
        Log in as an account's user to browse its streams, with the permissions that user has as a
        client. Log in as a system account user to disconnect clients and to move the meta leader.
      </p>
      <LoginForm isOpen={isOpen} onDone={leaveLogin} />
    </Panel>
  );
}
