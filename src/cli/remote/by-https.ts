/**
 * Connects one command to the API through a fleet's ingress. HTTPS cannot select a specific machine or run a
 * shell command.
 */
import { defined } from "../../model/assert.ts";
import type { HttpsHost } from "../../client/https/https-host.ts";
import type { HttpsWays } from "../../client/https/https-ways.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { Ways } from "../../client/ways.ts";
import type { CliContext, Remote } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

export function notByHttps(command: string, { url }: HttpsHost): Error {
  return usageFailure(
    `${command} needs a specific machine, but ${url} may reach any of them; nothing was changed`,
    "run it on the machine, or select one with --host ssh://MACHINE",
  );
}

export function remoteByHttps(
  host: HttpsHost,
  { isQuiet, isOfOne }: { readonly isQuiet: boolean; readonly isOfOne: boolean },
  { env, console }: CliContext,
): Remote {
  const ended = new AbortController();
  const signal = AbortSignal.any([console.interrupted, ended.signal]);
  let told = Promise.resolve();
  let mayTell = !isQuiet;
  const note = (line: string): void => {
    if (mayTell) told = told.then(() => console.complain(`${line}\n`)).catch(() => {});
  };
  let made: HttpsWays | undefined;
  const ways: Ways = {
    get count() {
      return made?.count ?? 1;
    },
    async open() {
      // Imported lazily, because other commands start faster without the TLS code.
      const loaded = await import("../../client/https/https-ways.ts");
      if (made === undefined && isOfOne)
        note(
          `note: this applies to whichever machine ${host.url} reaches; select one with --host ssh://MACHINE`,
        );
      made ??= new loaded.HttpsWays(host, { env, signal, note });
      return made.open();
    },
    passOver: (way) => made?.passOver(way),
    unreachable: (way, cause) =>
      defined(made, "the connection pool of an open connection").unreachable(way, cause),
  };
  return {
    client: new MusterClient(ways, console.interrupted),
    ask: ({ words }) => Promise.reject(notByHttps(words[0] ?? "this", host)),
    isOpen: () => made?.isOpen === true,
    keepOffTerminal: () => void (mayTell = false),
    async close() {
      ended.abort();
      await Promise.all([made?.close(), told]);
    },
  };
}
