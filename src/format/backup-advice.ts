/** The text for backups that have ended or stopped, shared by the CLI, the dashboards and notifications. */
import { sanitize } from "../model/sanitize.ts";
import { shortList } from "../model/short-list.ts";
import { storeName, type EndedBackups, type StoreKey } from "../model/storage/store.ts";
import { shellQuote } from "./shell-quote.ts";

/** Returns the command that installs or updates the add-on with these `KEY=VALUE` arguments. */
export function addBackupCommand({ namespace, name }: StoreKey, words: readonly string[]): string {
  const flags = ["-n", namespace, ...(name === "backup" ? [] : ["--name", name])];
  const quoted = words.map((word) => (/^[\w=@:/.,+-]+$/.test(word) ? word : shellQuote(word)));
  return ["muster add backup", ...flags, ...quoted].join(" ");
}

export function formatEndedBackups(ended: EndedBackups): { readonly what: string; readonly next: string } {
  const { addOn, data, hasRepository } = ended;
  const name = storeName(addOn);
  const guess = hasRepository ? ["repository=ADDRESS", "password=@FILE"] : [];
  const resume = `${addBackupCommand(addOn, ended.arguments ?? guess)}${ended.arguments ? "" : ", with all earlier parameters,"}`;
  const subject = data.length === 0 ? `the namespace ${addOn.namespace}` : shortList(data, 5);
  return {
    what: sanitize(`the backups of ${subject} have ended, because the add-on ${name} was deleted`),
    next: sanitize(`${resume} resumes them; muster remove ${name} accepts their end`),
  };
}

export function formatStoppedBackups(addOn: StoreKey): string {
  const name = storeName(addOn);
  return `the add-on ${name} makes no backups while it is stopped; muster scale ${name} 1 starts it`;
}

export function restoreAllCommand(namespace: string): string {
  return `muster volume restore --all --backup latest -n ${namespace}`;
}
