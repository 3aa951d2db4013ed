/**
 * The two modes of `muster kubectl`. Both divert signals, because an interrupted client could not complete the
 * pending reconciliations.
 */
import { addAbortListener } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { shellQuote } from "../../format/shell-quote.ts";
import { sanitize } from "../../model/sanitize.ts";
import { userFile } from "../remote/contexts-file.ts";
import { show } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { writeKubeconfig } from "./kubeconfig.ts";
import { serveLocally } from "./local-server.ts";

interface ServeFlags {
  readonly namespace: string;
  readonly kubeconfig?: string;
  readonly port?: number;
  readonly json?: true;
}

export async function serveUntilInterrupted(
  client: MusterClient,
  flags: ServeFlags,
  context: CliContext,
): Promise<void> {
  const path = flags.kubeconfig ?? userFile(context.env, "state", "kubeconfig");
  if (path === undefined)
    throw usageFailure("there is no home directory for the kubeconfig", "name a file with --kubeconfig");
  const kubeconfig = resolve(path);
  await withServer(client, { ...flags, kubeconfig }, context, async (url) => {
    const stopped = Promise.withResolvers<unknown>();
    addAbortListener(context.console.interrupted, stopped.resolve);
    const restore = divertSignals(context, stopped.resolve);
    const lines = [
      `serving the Kubernetes API at ${url} until you press Ctrl-C`,
      "to use kubectl, Helm or k9s, run this in another terminal:",
      `  export KUBECONFIG=${shellQuote(kubeconfig)}`,
    ];
    await show(context, flags, { url, kubeconfig }, () => `${lines.join("\n")}\n`);
    await stopped.promise;
    restore();
  });
}

/** Runs a program with `$KUBECONFIG` set to a temporary server, and returns its exit code. */
export async function runWithServer(
  [name = "", ...args]: readonly string[],
  client: MusterClient,
  flags: ServeFlags,
  context: CliContext,
): Promise<number> {
  const program = Bun.which(name, { PATH: context.env["PATH"] ?? "" });
  if (program === null)
    throw new CommandFailure({
      code: "not-found",
      message: `${name} was not found in $PATH`,
      next: "install it; muster apply -f FILE applies Kubernetes manifests without it",
    });
  const directory = mkdtempSync(join(tmpdir(), "muster-kubectl-"));
  const kubeconfig = resolve(flags.kubeconfig ?? join(directory, "kubeconfig"));
  // Variables such as HELM_KUBEAPISERVER would select another cluster.
  const inherited = Object.entries(context.env).filter(([variable]) => !variable.startsWith("HELM_KUBE"));
  // The discovery cache has a folder for each port, so every run would leave one in ~/.kube.
  const env = { ...Object.fromEntries(inherited), KUBECONFIG: kubeconfig, KUBECACHEDIR: directory };
  context.remote?.keepOffTerminal();
  return withServer(client, { ...flags, kubeconfig }, context, () => {
    const child = Bun.spawn([program, ...args], { env, stdio: ["inherit", "inherit", "inherit"] });
    const restore = divertSignals(context, (signal) => {
      // A terminal sends Ctrl-C to the child too, and a second SIGINT would cut its cleanup short.
      if (signal !== "SIGINT" || context.console.terminal === undefined) child.kill(signal);
    });
    return child.exited.finally(restore);
  }).finally(() => rmSync(directory, { recursive: true, force: true }));
}

/** Also diverts a terminal's hangup. Without a terminal, a handler would defeat `nohup`. */
function divertSignals({ console }: CliContext, listener: (signal: NodeJS.Signals) => void): () => void {
  // This handler stays, because both the shell and the kernel may send the signal.
  if (console.terminal !== undefined) process.on("SIGHUP", listener);
  return console.divertSignals?.(listener) ?? (() => {});
}

async function withServer<T>(
  client: MusterClient,
  { port = 0, kubeconfig, namespace }: ServeFlags & { readonly kubeconfig: string },
  { console }: CliContext,
  use: (url: string) => Promise<T>,
): Promise<T> {
  const server = serveLocally(
    client,
    port,
    (line) => void console.writeError(`warning: ${sanitize(line)}\n`),
  );
  let result: T;
  let isReconciled: boolean;
  try {
    const remove = await writeKubeconfig(kubeconfig, server, namespace);
    result = await use(server.url).finally(remove);
  } finally {
    ({ isReconciled } = await server.stop());
  }
  if (isReconciled) return result;
  throw new CommandFailure({
    code: "conflict",
    message: "the objects are stored, but not all deployments could be updated",
    next: "fix the cause in the warning above, and apply again",
  });
}
