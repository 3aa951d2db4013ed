/** The Compose format. All Compose files of one apply form one project. */
import { AgentUnreachable } from "../../client/failures.ts";
import { readCompose, type ComposeOptions } from "../../manifest/compose/compose.ts";
import { isComposeText } from "../../manifest/compose/files/detect.ts";
import { manifestProblem } from "../../manifest/manifest.ts";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused } from "../../model/outcome.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { Key } from "../declared.ts";
import { activeView } from "../releases/progress.ts";
import { chooseReading, type Names } from "./project-name.ts";
import { fieldsOf, type Format } from "./format.ts";

const next = `fix the errors above; ${manualCommand("reference/compose")} lists the supported keys`;

export const composeFormat: Format = {
  detect(files) {
    const named = files.filter(({ isNamed }) => isNamed);
    return named.some(({ text }) => isComposeText(text))
      ? named.filter(({ text }) => isComposeText(text, true))
      : [];
  },
  async read(files, options, host) {
    const { namespace, isCheckout, envFiles = [], profiles = [], build, farArchitecture, fleet } = options;
    const architecture = await farArchitecture?.();
    const asked = new Map<string, Key>();
    const deployed = new Set<string>();
    const isDeployed = (key: Key): boolean => (asked.set(key.name, key), deployed.has(key.name));
    const offline = (error: unknown): undefined => {
      const isUnavailable = error instanceof AgentUnreachable || hasCode(error, "forbidden");
      if (options.mayBeOffline !== true || !isUnavailable) throw error;
    };
    const read = (more: Pick<ComposeOptions, "nameVariable">) =>
      readCompose(
        files.map(({ file, text }) => ({ name: file, text })),
        {
          envFiles,
          profiles,
          build,
          isDeployed,
          refusesUnset: isCheckout,
          keepsBuilds: isCheckout !== true,
          ...omitUndefined({ namespace, names: options.names }),
          ...more,
        },
        architecture === undefined ? host : { ...host, architecture, isOutside: true },
      );
    let names: Names | undefined;
    const nameVariable = (own: string): string => {
      if (namespace === undefined || namespace === labelOf(own)) return own;
      names = { own, namespace };
      return namespace;
    };
    // The reader is synchronous, so a first pass collects its questions about the fleet.
    let composed = read({ nameVariable });
    for (const key of asked.values())
      if (fleet !== undefined && (await activeView(fleet(), key).catch(offline))) deployed.add(key.name);
    if (deployed.size > 0) composed = read({ nameVariable });
    const own = names && read({});
    if (names !== undefined && own?.ok === true && fleet !== undefined) {
      const followed = composed;
      composed =
        (await chooseReading(fleet(), { followed, own: own.value }, names).catch(offline)) ?? followed;
    }
    if (!composed.ok) return refused(manifestProblem(composed.error, next));
    return ok({
      declarations: composed.value.specs.map((spec) => ({ kind: "deployment", spec })),
      fullyDeclared: new Set([composed.value.project]),
      composed: composed.value,
      followsNamespace: own?.ok === true && !Bun.deepEquals(own.value.specs, composed.value.specs),
    });
  },
  declaringKey: /\bservices["']?\s*:/,
  namesIn: (fields) => [...fieldsOf(fields.get("services")).keys()].map(labelOf),
};
