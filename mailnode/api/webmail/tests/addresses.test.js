import assert from "node:assert/strict";
import test from "node:test";

import { formatAddress, isValid, parseAddresses, parseMailto, replyRecipients } from "../app/compose/addresses.js";

const parsed = (text) => parseAddresses(text).map(formatAddress);

test("pasted lists are split at any separator", () => {
  const list = "a@x.org, b@x.org;c@x.org\nd@x.org\te@x.org f@x.org,";
  assert.deepEqual(parsed(list), [..."abcdef"].map((name) => `${name}@x.org`));
  assert.deepEqual(parsed('"Doe, Jane" <j@x.org>, Roe, Rick <r@x.org>; Al Ng al@x.org'), [
    '"Doe, Jane" <j@x.org>',
    '"Roe, Rick" <r@x.org>',
    "Al Ng <al@x.org>",
  ]);
  assert.deepEqual(parsed("A <a@x.org> B <mailto:b@x.org>"), ["A <a@x.org>", "B <b@x.org>"]);
});

test("text that is no address is kept for correction", () => {
  const addresses = parseAddresses("bob, a@x.org, carol@x, <d@x.org");
  assert.deepEqual(addresses.map(({ email }) => email), ["bob", "a@x.org", "carol@x", "<d@x.org"]);
  assert.deepEqual(addresses.map(isValid), [false, true, false, false]);
  assert.ok(isValid({ email: "jörg+shop@bücher.example" }));
});

test("a reply goes to the author, or to the recipients of one's own message", () => {
  const [me, bob, carol, list] = ["me", "bob", "carol", "list"].map((name) => ({ email: `${name}@x.org` }));
  const reply = (email, toAll) => replyRecipients(email, toAll, (address) => address === me);
  assert.deepEqual(reply({ from: [bob], to: [me, carol] }, false), { to: [bob], cc: [] });
  assert.deepEqual(reply({ from: [bob], to: [me, carol], cc: [bob] }, true), { to: [bob], cc: [carol] });
  assert.deepEqual(reply({ from: [bob], replyTo: [list], to: [list] }, true), { to: [list], cc: [] });
  assert.deepEqual(reply({ from: [me], to: [bob], cc: [carol] }, true), { to: [bob], cc: [carol] });
  assert.deepEqual(reply({ from: [me], to: [me] }, true), { to: [me], cc: [] });
});

test("a mailto URL gives recipients, subject and text, and no other header field", () => {
  const url = "mailto:a+b@x.org?CC=c@x.org&subject=1+1%0D%0ABcc:%20d@x.org&body=a%0Ab?&from=e@x.org";
  assert.deepEqual(parseMailto(url), {
    to: [{ name: null, email: "a+b@x.org" }],
    cc: [{ name: null, email: "c@x.org" }],
    bcc: [],
    subject: "1+1 Bcc: d@x.org",
    body: "a\nb?",
  });
});
