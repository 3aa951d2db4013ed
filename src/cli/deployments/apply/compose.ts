/**
 * `muster compose config`, the equivalent of `docker compose config`. Every other `compose` subcommand fails
 * with a hint that names the Muster command to use instead.
 */
import { deploymentsIn } from "../../../model/deployment/declaration.ts";
import { imagesOf, mainContainer, pidsDefault } from "../../../model/deployment/template.ts";
import { pidsLimitNote } from "../../../manifest/compose/services/deploy/deploy.ts";
import type { CliContext } from "../../terminal/console.ts";
import { equivalentDeployments, showManifests } from "./manifest.ts";
import { asBuiltOption, envFileOption, fileOption, profileOption, readFiles } from "./file-flags.ts";
import { explicitNamespace, show, type Program } from "../../root.ts";

const linesOf = (parts: readonly string[]): string => parts.map((word) => `${word}\n`).join("");

export function registerCompose(program: Program, context: CliContext): void {
  program
    .command("compose")
    .helpCommand(false)
    // Docker users put these flags before the subcommand.
    .option(...fileOption)
    .option(...envFileOption)
    .option(...profileOption)
    .command("config")
    .description("validate Compose files and print them as manifests, with all variables resolved")
    .option(...fileOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...asBuiltOption)
    .option("-q, --quiet", "print nothing; the exit code shows whether the files are valid")
    .option("--services", "print the service names in start order")
    .option("--images", "print the images of the services")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const declared = await readFiles(
        { ...flags, mayBeOffline: true },
        explicitNamespace(command, flags, context),
        context,
      );
      const declarations = await equivalentDeployments(context, declared);
      const specs = deploymentsIn(declarations);
      if (options.quiet === true) return;
      if (options.services === true)
        return show(
          context,
          flags,
          specs.map(({ name }) => name),
          linesOf,
        );
      if (options.images === true)
        return show(
          context,
          flags,
          [...new Set(specs.flatMap(({ template }) => imagesOf(template)))],
          linesOf,
        );
      // The note about the default process limit applies to nearly every Compose file, so it is printed only
      // here and not by `plan` and `apply`.
      if (
        flags.json !== true &&
        specs.some(({ template }) => mainContainer(template).resources.pids === pidsDefault)
      )
        await context.console.writeError(`note: ${pidsLimitNote}\n`);
      return showManifests(context, flags, declarations);
    });
}
