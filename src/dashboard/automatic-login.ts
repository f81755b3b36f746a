// Adds a script to the dashboard of `midge dev` that logs in without credentials, as the login form
// would. It does so again when the session has ended, for example because the server has restarted.

/** The page changes when it first renders, and when it drops a session. */
const script = `new MutationObserver(async (_, observer) => {
  if (sessionStorage.getItem("midge-session") !== null) {
    return;
  }
  observer.disconnect();
  const post = (body) =>
    fetch(document.documentElement.dataset.root + "dashboard/login", {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(body),
    });
  const { login } = await (await post({})).json();
  const response = await post({ login });
  if (login && response.ok) {
    sessionStorage.setItem("midge-session", JSON.stringify({ ...(await response.json()), user: "" }));
    location.reload();
  }
}).observe(document.body, { childList: true, subtree: true });`;

export function withAutomaticLogin(page: string): string {
  return page.replace("<body>", `<body><script>${script}</script>`);
}
