import { useLayoutEffect } from "preact/hooks";
import { token } from "../api";

export function SignIn({ refusal }: { refusal: string }) {
  useLayoutEffect(() => {
    document.title = "Sign in · Drover";
  }, []);
  return (
    <main class="gate">
      <h1 class="brand">Drover</h1>
      <form
        class="panel"
        onSubmit={(event) => {
          event.preventDefault();
          token.set(String(new FormData(event.currentTarget).get("token")).trim());
        }}
      >
        <label for="token">Token</label>
        <input
          id="token"
          name="token"
          type="password"
          pattern="\s*[!-~]+\s*"
          autoComplete="current-password"
          required
        />
        {token.get() && (
          <p class="remark bad" role="alert">
            {refusal}
          </p>
        )}
        <p class="dim">
          Tokens are set under <code>http.tokens</code> in node.toml. The read token gives read-only access; the admin
          token also allows changes. The token is stored only in this tab.
        </p>
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </main>
  );
}
