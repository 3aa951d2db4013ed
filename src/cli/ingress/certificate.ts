/**
 * `muster ingress certificate`: uploads, removes or renews a certificate. An uploaded certificate is written
 * to the ingress store, where the ingress controllers read it.
 */
import { parseHost } from "../../model/ingress/site-values.ts";
import { ingressKey } from "../../model/ingress/status.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatUtcTime, lacksIssuer, readPair, type ReadPair } from "../../client/ingress/pem.ts";
import { namesCovering, certificateCommand } from "../../addons/ingress/certificates/served.ts";
import { keyOf, type Stored } from "../../addons/ingress/certificates/stored.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { requestRenewal } from "./renew.ts";

/** Registers `muster ingress`. `entrance` is a hidden alias, because existing scripts use that name. */
export const ingressParent = (program: Program) =>
  program.command("ingress").alias("entrance").helpCommand(false);

const inputBytesMax = 1024 * 1024;

export function registerCertificate(ingress: ReturnType<typeof ingressParent>, context: CliContext): void {
  ingress
    .command("certificate")
    .description(
      "upload your own certificate for a host name; reads the key and chain as PEM from standard input",
    )
    .argument("<host>", "a host name, or a wildcard such as *.example.org")
    .option("--remove", "remove the uploaded certificate, so that one is requested automatically")
    .option("--renew", "request a new certificate now; the old one is served until the new one is issued")
    .action(async (typed, options, command) => {
      const flags = command.optsWithGlobals();
      const read = parseHost(typed);
      if (!read.ok) throw usageFailure(`${sanitize(typed)} ${read.error}`);
      const host = read.value;
      if (options.renew === true) {
        if (options.remove === true) throw usageFailure("--renew and --remove cannot be used together");
        const renewal = await requestRenewal(connect(flags, context).stores, host, Date.now());
        const what = renewal.changed
          ? "a new certificate is requested"
          : "a new certificate was already requested";
        return show(context, flags, renewal, () => `${host}: ${what}. muster ingress shows the result.\n`);
      }
      if (options.remove === true) {
        await remove(connect(flags, context), host);
        return show(
          context,
          flags,
          { host, changed: true },
          () => `${host}: your own certificate is removed\n`,
        );
      }
      const pair = await pairOfInput(host, context);
      const text = JSON.stringify({ host, ...pair } satisfies Stored["own"]);
      const { changed } = await connect(flags, context).stores.put(ingressKey, keyOf("own", host), text, {
        secret: true,
      });
      const isAlone = lacksIssuer(pair);
      const lines = [
        `${host}: your own certificate is ${changed ? "stored" : "unchanged"}. It expires on ${formatUtcTime(pair.notAfterMs)}, and is not renewed automatically.\n`,
        isAlone
          ? "The issuer's certificate is missing, and many clients need it: upload the full chain, such as fullchain.pem.\n"
          : "",
      ];
      return show(context, flags, { host, changed, notAfterMs: pair.notAfterMs, lacksIssuer: isAlone }, () =>
        lines.join(""),
      );
    });
}

async function pairOfInput(host: string, { console }: CliContext): Promise<ReadPair> {
  const usage = `cat privkey.pem fullchain.pem | ${certificateCommand(host)}`;
  if (console.terminal !== undefined)
    throw usageFailure("pass the key and the certificate chain on standard input", usage);
  const bytes = await readAtMost(console.input(), inputBytesMax, console.interrupted);
  if (bytes === undefined)
    throw usageFailure("the key and certificate chain on standard input are larger than 1 MiB", usage);
  // PEM is ASCII, so removing the NUL bytes is enough to read a file that was saved as UTF-16.
  const pair = readPair(bytes.toString("latin1").replaceAll("\0", ""), host, Date.now());
  if (!("fault" in pair)) return pair;
  throw new ProblemError({
    code: "invalid-request",
    message: `invalid certificate input: ${pair.fault}`,
    ...omitUndefined({ next: pair.next }),
  });
}

async function remove(client: MusterClient, host: string): Promise<void> {
  const has = async (name: string) => (await client.stores.get(ingressKey, keyOf("own", name))) !== undefined;
  if (await has(host)) return void (await client.stores.remove(ingressKey, keyOf("own", host)));
  const [, wildcard = host] = namesCovering(host);
  throw new ProblemError({
    code: "not-found",
    message: `no certificate was uploaded for ${host}`,
    next: (await has(wildcard))
      ? `the wildcard certificate ${wildcard} covers this host; to remove that certificate, run ${certificateCommand(wildcard)} --remove`
      : "muster ingress lists the host names and their certificates",
  });
}
