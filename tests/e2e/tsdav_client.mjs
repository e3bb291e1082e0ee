// Stores an event and a contact through the npm client tsdav, and prints what it saw as JSON. Arguments: the directory
// with node_modules, the server's URL, the user and the password, the event and the contact, and a time range.

import { createRequire } from "node:module";

const [tools, serverUrl, username, password, iCalString, vCardString, ...range] = process.argv.slice(2);
const { createDAVClient } = createRequire(`${tools}/`)("tsdav");
const connect = (defaultAccountType) =>
  createDAVClient({ serverUrl, credentials: { username, password }, authMethod: "Basic", defaultAccountType });
const [caldav, carddav] = await Promise.all(["caldav", "carddav"].map(connect));
const [calendars, books] = await Promise.all([caldav.fetchCalendars(), carddav.fetchAddressBooks()]);
const [[calendar], [addressBook]] = [calendars, books];

await caldav.createCalendarObject({ calendar, filename: "e.ics", iCalString });
const [start, end] = range.map((time) => time.replace(/(....)(..)(..)T(..)(..)/, "$1-$2-$3T$4:$5:"));
const [stored] = await caldav.fetchCalendarObjects({ calendar, timeRange: { start, end } });
const calendarObject = { ...stored, data: stored.data.replace("SUMMARY:e", "SUMMARY:changed") };
const update = async () => (await caldav.updateCalendarObject({ calendarObject })).status;
const updates = [await update(), await update()];
const [changed] = await caldav.fetchCalendarObjects({ calendar });

await carddav.createVCard({ addressBook, filename: "c.vcf", vCardString });
const cards = await carddav.fetchVCards({ addressBook });
await carddav.deleteVCard({ vCard: cards[0] });

console.log(JSON.stringify({
  calendars: calendars.map(({ displayName }) => displayName),
  books: books.map(({ displayName }) => displayName),
  updates,
  summary: /SUMMARY:\w+/.exec(changed.data)[0],
  cards: [cards.length, (await carddav.fetchVCards({ addressBook })).length],
}));
