/**
 * What version 2 of the protocol says in words only, and later ones as data too. Its words cannot change any more.
 * Nothing else parses a message of Muster's own, and this file goes when that version does.
 */

/** Of a member that refuses a machine which asks to join. */
export function saysObjection(refusal: string): boolean {
  return /; ask for a new one with |^the fleet has forgotten this machine;/.test(refusal);
}

/** Of a node that does not volunteer. */
export function saysClosed(detail: string): boolean {
  return detail.startsWith("takes nothing new until ");
}

/** Of an agent that answers `not-found`. */
export function saysUnknownRoute(message: string): boolean {
  return /^there is no [A-Z]+ \/v1\//.test(message);
}
