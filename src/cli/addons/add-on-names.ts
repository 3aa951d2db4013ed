/** The names of add-ons on the command line. */
import { addonTable } from "../../addons/table.ts";

/** Returns the name that help and messages use. Specs, labels and JSON output call the ingress add-on `entrance`; commands accept both names. */
export function displayName(storedName: string): string {
  return storedName === "entrance" ? "ingress" : storedName;
}

export const addOnNames: readonly string[] = addonTable.map(({ name }) => displayName(name));

export function findAddOn(name: string | undefined) {
  return addonTable.find((addOn) => addOn.name === name || displayName(addOn.name) === name);
}
