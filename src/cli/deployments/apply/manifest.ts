/** `muster manifest`, and the manifest output that other commands share. */
import { deploymentsIn, type Declaration } from "../../../model/deployment/declaration.ts";
import { hasSecrets, visibleContent } from "../../../model/container/secret-file.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { manifestText, shortManifest } from "../../../manifest/manifest-text.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import type { CliContext } from "../../terminal/console.ts";
import {
  applicationOption,
  asBuiltOption,
  envFileOption,
  fileOption,
  profileOption,
  readFiles,
} from "./file-flags.ts";
import { connect, explicitNamespace, show, type Program } from "../../root.ts";
import { messageOutput } from "./file-messages.ts";
import type { Declared } from "../../../applying/declared.ts";
import { resolveObjects } from "../../../applying/resolved.ts";

export function registerManifest(program: Program, context: CliContext): void {
  program
    .command("manifest")
    .option(...fileOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...asBuiltOption)
    .option(...applicationOption)
    .option("--seal", "include the content of secret files, encrypted by the agent for this fleet")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const declared = await readFiles(
        { ...flags, mayBeOffline: true },
        explicitNamespace(command, flags, context),
        context,
      );
      const declarations = await equivalentDeployments(context, declared);
      if (options.seal !== true) return writeManifests(context, flags, declarations);
      const client = connect(flags, context);
      const sealed: Declaration[] = [];
      for (const one of declarations) {
        const isSecret = one.kind === "deployment" && hasSecrets(one.spec.template);
        sealed.push(isSecret ? { ...one, spec: await client.sealed(one.spec) } : one);
      }
      return showManifests(context, flags, sealed);
    });
}

/** Returns the deployments that the files give in an empty fleet, without their Kubernetes objects. */
export async function equivalentDeployments(
  context: CliContext,
  declared: Declared,
): Promise<readonly Declaration[]> {
  // A manifest has no field for messages, so they go to standard error even with `--json`.
  const { declarations, resolved } = await resolveObjects(undefined, declared, messageOutput(context, {}));
  return deploymentsIn(declarations).map((spec) => {
    const { document: _document, missing: _missing, ...template } = spec.template;
    const isTranslated = resolved?.workloads.has(deploymentName(spec)) === true;
    return { kind: "deployment", spec: isTranslated ? { ...spec, template } : spec };
  });
}

/** Prints the declarations as one multi-document file. */
export async function showManifests(
  context: CliContext,
  flags: { readonly json?: true },
  declarations: readonly Declaration[],
): Promise<void> {
  const manifests = deploymentsIn(declarations).map((spec) => shortManifest(spec));
  await show(context, flags, manifests, (all) => all.map(manifestText).join("---\n"));
}

/**
 * Prints the manifests, and lists on standard error the secret files whose content the manifests omit. The
 * user needs to know about the omission before applying the manifests later.
 */
export async function writeManifests(
  context: CliContext,
  flags: { readonly json?: true },
  declarations: readonly Declaration[],
): Promise<void> {
  await showManifests(context, flags, declarations);
  if (flags.json === true) return;
  for (const spec of deploymentsIn(declarations))
    for (const path of omittedSecretPaths(spec))
      await context.console.writeError(
        withoutControlChars(
          `note: ${deploymentName(spec)}: the content of ${path} is secret and is omitted; applying this manifest keeps the current content, and muster manifest --seal includes it encrypted\n`,
        ),
      );
  for (const spec of deploymentsIn(declarations))
    if (spec.template.ownConfigs?.some((config) => visibleContent(config) === undefined) === true)
      await context.console.writeError(
        `note: ${deploymentName(spec)}: the content of its secret configs is omitted, so this manifest cannot be applied; muster manifest --seal includes the content encrypted\n`,
      );
}

function omittedSecretPaths({ template }: DeploymentSpec): readonly string[] {
  return [...template.initContainers, ...template.containers].flatMap(({ files }) =>
    files.filter((file) => file.content !== visibleContent(file)).map(({ path }) => path),
  );
}
