/** `muster document ...`: lists, prints and deletes documents. */
import { deploymentName } from "../../model/deployment/spec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import {
  documentNamePattern,
  documentNameRule,
  formatDocument,
  type DocumentKey,
  type DocumentView,
} from "../../model/storage/document.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { formatTable } from "../terminal/table.ts";
import { groups } from "../usage/groups.ts";

const targetHelp = "NAME or NAMESPACE/NAME";

export const documentCommand = {
  name: "document",
  group: groups.files,
  description: "list, print or delete documents, such as stored Kubernetes objects",
  register: registerDocument,
};

function registerDocument(program: Program, context: CliContext): void {
  const document = program.command("document").helpCommand(false);
  document
    .command("ls")
    .description("list the documents of all namespaces, or of the one given with -n")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const isNamed = command.getOptionValueSourceWithGlobals("namespace") === "cli";
      const views = await connect(flags, context).documents.list(isNamed ? flags.namespace : undefined);
      await show(context, flags, views, formatDocuments);
    });
  document
    .command("get")
    .description("write a document to standard output")
    .argument("<document>", targetHelp)
    .option("--reveal", "print a secret document even on a terminal")
    .action(async (target, { reveal }, command) => {
      const flags = command.optsWithGlobals();
      const key = keyOf(target, flags.namespace);
      const found = await connect(flags, context).documents.get(key);
      if (found === undefined) throw notFound(key);
      const { console } = context;
      const isTerminal = console.isOutputTerminal ?? console.terminal !== undefined;
      if (isTerminal && found.secret === true && reveal !== true)
        throw usageFailure(
          `${formatDocument(key)} is secret, and is not printed to a terminal by default`,
          "pipe the output to another command, or print it with --reveal",
        );
      if (!isTerminal && flags.json !== true) return console.write(Buffer.from(found.content));
      await show(context, flags, found, ({ content }) => withoutControlChars(`${content.trimEnd()}\n`));
    });
  document
    .command("rm")
    .description("delete a document")
    .argument("<document>", targetHelp)
    .action(async (target, _options, command) => {
      const flags = command.optsWithGlobals();
      const key = keyOf(target, flags.namespace);
      const { changed, notes = [] } = await connect(flags, context).documents.delete(key);
      if (!changed) throw notFound(key);
      await show(context, flags, { ...key, changed }, () => `${deploymentName(key)}: deleted\n`);
      for (const note of notes) await context.console.writeError(`note: ${note}\n`);
    });
}

function keyOf(target: string, defaultNamespace: string): DocumentKey {
  const slash = target.indexOf("/");
  const [namespace, name] = [slash < 0 ? defaultNamespace : target.slice(0, slash), target.slice(slash + 1)];
  if (namePattern.test(namespace) && documentNamePattern.test(name)) return { namespace, name };
  throw usageFailure(
    `${JSON.stringify(target)} does not name a document`,
    `specify ${targetHelp}, with ${documentNameRule}`,
  );
}

function notFound(key: DocumentKey): ProblemError {
  const message = `${formatDocument(key)} does not exist`;
  return new ProblemError({ code: "not-found", message, next: "muster document ls lists the documents" });
}

function formatDocuments(views: readonly DocumentView[]): string {
  if (views.length === 0) return "no documents\n";
  return formatTable(
    ["DOCUMENT", "APPLICATION", "SECRET", "STATUS"],
    views.map((view) =>
      view.etag === undefined
        ? [deploymentName(view), "?", "?", "unavailable"]
        : [deploymentName(view), view.application ?? "-", view.secret === true ? "yes" : "no", "available"],
    ),
  );
}
