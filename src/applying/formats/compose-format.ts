/** The Compose format. All Compose files of one apply form one project. */
import { readCompose } from "../../manifest/compose/compose.ts";
import { isComposeText } from "../../manifest/compose/files/detect.ts";
import { manifestProblem } from "../../manifest/manifest.ts";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused } from "../../model/outcome.ts";
import { fieldsOf, type Format } from "./format.ts";

const next = `fix the errors above; ${manualCommand("reference/compose")} lists the supported keys`;

export const composeFormat: Format = {
  detect(files) {
    const named = files.filter(({ isNamed }) => isNamed);
    return named.some(({ text }) => isComposeText(text))
      ? named.filter(({ text }) => isComposeText(text, true))
      : [];
  },
  async read(files, { namespace, isCheckout, envFiles = [], profiles = [], build, farArchitecture }, host) {
    const architecture = await farArchitecture?.();
    const composed = readCompose(
      files.map(({ file, text }) => ({ name: file, text })),
      { envFiles, profiles, build, refusesUnset: isCheckout, ...omitUndefined({ namespace }) },
      architecture === undefined ? host : { ...host, architecture, isOutside: true },
    );
    if (!composed.ok) return refused(manifestProblem(composed.error, next));
    return ok({
      declarations: composed.value.specs.map((spec) => ({ kind: "deployment", spec })),
      fullyDeclared: new Set([composed.value.project]),
      composed: composed.value,
    });
  },
  declaringKey: /\bservices["']?\s*:/,
  namesIn: (fields) => [...fieldsOf(fields.get("services")).keys()].map(labelOf),
};
