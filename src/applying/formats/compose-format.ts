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
import { FleetAnswers } from "./fleet-answers.ts";
import { checkProjectName, type Names } from "./project-name.ts";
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
    const { foldersAsVolumes, switchesData, manager } = options;
    const answers = new FleetAnswers();
    const offline = (error: unknown): undefined => {
      const isUnavailable = error instanceof AgentUnreachable || hasCode(error, "forbidden");
      if (options.mayBeOffline !== true || !isUnavailable) throw error;
    };
    const readOnce = (more: Pick<ComposeOptions, "nameVariable">) =>
      readCompose(
        files.map(({ file, text }) => ({ name: file, text })),
        {
          envFiles,
          profiles,
          build,
          isDeployed: (key) => answers.isDeployed(key),
          fleetData: answers,
          foldersAsVolumes,
          switchesData,
          manager,
          refusesUnset: isCheckout,
          keepsBuilds: isCheckout !== true,
          ...omitUndefined({ namespace, names: options.names }),
          ...more,
        },
        architecture === undefined ? host : { ...host, architecture, isOutside: true },
      );
    const read = async (more: Pick<ComposeOptions, "nameVariable">) => {
      for (;;) {
        const reading = readOnce(more);
        // The errors of an invalid file are more useful than the failure of a request.
        const onFailure = reading.ok ? offline : () => false;
        if (fleet === undefined || (await answers.fetch(fleet).catch(onFailure)) !== true) return reading;
      }
    };
    let names: Names | undefined;
    const nameVariable = (own: string): string => {
      if (namespace === undefined || namespace === labelOf(own)) return own;
      names = { own, namespace, manager };
      return namespace;
    };
    let composed = await read({ nameVariable });
    const own = names && (await read({}));
    if (names !== undefined && own?.ok === true && fleet !== undefined) {
      const followed = composed;
      composed =
        (await checkProjectName(fleet(), { followed, own: own.value }, names).catch(offline)) ?? followed;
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
