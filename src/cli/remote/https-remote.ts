/**
 * The connection of a CLI command to the API through a fleet's ingress (`--host https://...`). Unlike ssh,
 * HTTPS cannot select a specific machine or run a shell command.
 */
import { defined } from "../../model/assert.ts";
import type { HttpsHost } from "../../client/https/https-host.ts";
import type { HttpsConnector } from "../../client/https/https-connector.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { Connector } from "../../client/connection/connector.ts";
import type { CliContext, Remote } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

export function needsSshError(command: string, { url }: HttpsHost): Error {
  return usageFailure(
    `${command} needs a specific machine, but ${url} may reach any machine of the fleet; nothing was changed`,
    "run the command on the target machine, or select that machine with --host ssh://MACHINE",
  );
}

export function httpsRemote(
  host: HttpsHost,
  { isQuiet, isOfOne: isNodeSpecific }: { readonly isQuiet: boolean; readonly isOfOne: boolean },
  { env, console }: CliContext,
): Remote {
  const ended = new AbortController();
  const signal = AbortSignal.any([console.interrupted, ended.signal]);
  let pendingNotes = Promise.resolve();
  let mayPrint = !isQuiet;
  const note = (line: string): void => {
    if (mayPrint) pendingNotes = pendingNotes.then(() => console.writeError(`${line}\n`)).catch(() => {});
  };
  let httpsConnector: HttpsConnector | undefined;
  const connector: Connector = {
    get count() {
      return httpsConnector?.count ?? 1;
    },
    async open() {
      // Imported lazily, because other commands start faster without the TLS code.
      const loaded = await import("../../client/https/https-connector.ts");
      if (httpsConnector === undefined && isNodeSpecific)
        note(
          `note: this applies to whichever machine ${host.url} reaches; select one with --host ssh://MACHINE`,
        );
      httpsConnector ??= new loaded.HttpsConnector(host, { env, signal, note });
      return httpsConnector.open();
    },
    markFailed: (connection) => httpsConnector?.markFailed(connection),
    unreachable: (connection, cause) =>
      defined(httpsConnector, "the connection pool of an open connection").unreachable(connection, cause),
  };
  return {
    client: new MusterClient(connector, console.interrupted),
    run: ({ words }) => Promise.reject(needsSshError(words[0] ?? "this", host)),
    isOpen: () => httpsConnector?.isOpen === true,
    keepOffTerminal: () => void (mayPrint = false),
    async close() {
      ended.abort();
      await Promise.all([httpsConnector?.close(), pendingNotes]);
    },
  };
}
