/** The sign-in page, shown to a browser without a valid session or token. */
import { useRef, useState } from "preact/hooks";
import type { Problem } from "../../../model/problems/problem.ts";
import { hasToken, isAtIngress, submitToken } from "./connection.ts";
import { formatProblemSentences } from "./sentences.ts";
import { Command } from "./widgets.tsx";

export function SignIn({ problem }: { readonly problem: Problem }) {
  const isRefused = problem.code === "unauthorized";
  return (
    <>
      <header>
        <span class="brand">Muster</span>
      </header>
      {isAtIngress && isRefused ? (
        <TokenForm first={hasToken() ? problem : undefined} />
      ) : (
        <main>
          <h1>{isRefused ? "This page needs a new link." : "The server does not respond."}</h1>
          <p role="alert">{formatProblemSentences(problem)}</p>
          <p class="muted">
            {isAtIngress ? (
              "Reload the page to try again."
            ) : (
              <>
                A link works once. This command prints one: <Command text="muster ui --web" />
              </>
            )}
          </p>
        </main>
      )}
    </>
  );
}

function TokenForm({ first }: { readonly first: Problem | undefined }) {
  const [problem, setProblem] = useState(first);
  const field = useRef<HTMLInputElement>(null);
  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    const refusal = await submitToken(field.current?.value ?? "");
    if (refusal === undefined) location.reload();
    else setProblem(refusal);
  }
  return (
    <main>
      <h1>{first === undefined ? "This page needs a token." : "This page needs another token."}</h1>
      <p role="alert">{problem === undefined ? "" : formatProblemSentences(problem)}</p>
      <form class="token" onSubmit={submit}>
        <label for="token">Token</label>
        <input id="token" ref={field} type="password" autocomplete="current-password" required autofocus />
        <button type="submit" class="offer">
          Open
        </button>
      </form>
      <p class="muted">
        An operator of the fleet can create one:{" "}
        <Command text="muster access add NAME --role viewer -n NAMESPACE --token --expires 90d" />
      </p>
    </main>
  );
}
