// Makes the replacer for JSON.stringify that gives the large integers of a message their digits back.
// `places` has three elements for each of them: the array or object that it is in, its key, and its text.
(places) => {
  // Several integers can round to one number. They are told apart by their place, or else by their key.
  const holders = new Map();
  const texts = new Map();
  const note = (name, text) => texts.set(name, texts.has(name) && texts.get(name) !== text ? null : text);
  const placeOf = (holder, key, value) => (Array.isArray(holder) ? `${value} ${key}/${holder.length}` : `${value} ${key}`);
  for (let i = 0; i < places.length; i += 3) {
    const [holder, key, text] = [places[i], places[i + 1], places[i + 2]];
    const value = Number(text);
    const place = placeOf(holder, key, value);
    if (!holders.has(holder)) holders.set(holder, new Map());
    holders.get(holder).set(place, text);
    if (!Array.isArray(holder)) note(place, text);
    note(value, text);
  }
  return function (key, value) {
    if (typeof value !== 'number' || !texts.has(value)) return value;
    const place = placeOf(this, key, value);
    const text = texts.get(value) ?? holders.get(this)?.get(place) ?? texts.get(place);
    if (text) return JSON.rawJSON(text);
    throw new RangeError(`several integers of the message round to the value of "${key}"; use TBEL, or send them as text`);
  };
};
