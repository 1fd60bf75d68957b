"""Seeded documents, indexes and queries about words and places."""

import math
import random

WORDS = {
    "english": "the a and of don't it's Stone stones stony rolling Rolled rolls granite cairn's Cairns generous "
    "generation skies sky naïve Café café cafes résumé x_y 42 3.14 well-known U.S.A.",
    "german": "der die und Stein Steine Steinen Straße STRASSE Bäume Baum über größer Größe läuft laufen",
    "french": "le la les l'eau d'été été pierre pierres Château châteaux mangé manger continuellement œuvre",
    "spanish": "el los y piedra piedras Niño niños canción canciones corriendo correr más",
    "russian": "и в не камень Камни камнем бежать бежал красивая красивый йод",
    "turkish": "ve bir taş taşlar Taşları ISPARTA ısparta İstanbul istanbul kitaplarımız",
    "none": "Ελλάδα ΟΔΟΣ οδός 石 頭石 한국어 ǅ ﬁn é",
}
SEPARATORS = [" ", " ", " ", ", ", ". ", "—", "\n", " (", "’", "/"]


class Texts(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.languages = self.sample(sorted(WORDS), 2)
        self.words = [word for language in self.languages for word in WORDS[language].split()]

    def text(self, most=8):
        words = self.choices(self.words, k=self.randint(1, most))
        return "".join(word + self.choice(SEPARATORS) for word in words[:-1]) + words[-1]

    def value(self, depth=0):
        kind = self.random() if depth < 2 else 0
        if kind < 0.6:
            return self.text()
        if kind < 0.75:
            return [self.value(depth + 1) for _ in range(self.randint(0, 3))]
        return self.fields(depth + 1) if kind < 0.95 else self.choice([None, 7])

    def fields(self, depth=0):
        fields = {name: self.value(depth) for name in "abc" if self.random() < 0.7}
        return fields | ({"language": self.choice(self.languages)} if self.random() < 0.2 else {})

    def document(self, number):
        return {"_id": number, "k": number % 3} | self.fields()

    def index(self):
        paths = self.sample(["a", "b", "c.a", "a.b", "$**"], self.randint(1, 3))
        key = dict.fromkeys(paths, "text")
        return {
            "name": "words",
            "key": self.choice([key, key, {"k": 1} | key, key | {"k": -1}]),
            "weights": {path: self.randint(1, 9) for path in paths if self.random() < 0.5},
            "default_language": self.languages[0],
            "language_override": self.choice(["language", "language", "tongue"]),
            "textIndexVersion": self.choice([3, 3, 3, 2]),
        }

    def filter(self):
        forms = ["{}", "{}", "{}", "-{}", '"{}"', '-"{}"', "- {}", '"{}']
        search = " ".join(self.choice(forms).format(self.text(2)) for _ in range(self.randint(1, 3)))
        options = {"$language": self.choice(self.languages), "$caseSensitive": True, "$diacriticSensitive": True}
        chosen = {name: value for name, value in options.items() if self.random() < 0.25}
        return {"$text": {"$search": search} | chosen, "k": self.randrange(3)}


class Places(random.Random):
    """All lie around one spot, which may be a pole or on the date line."""

    def __init__(self, seed):
        super().__init__(seed)
        self.spot = self.choice([(8.5, 47.4), (180, -17), (30, 90), (-70, -89), (0, 0), (-122, 37)])
        self.reach = self.choice([0.001, 0.1, 5, 40])

    @staticmethod
    def moved(start, degrees, bearing):
        longitude, latitude, arc = math.radians(start[0]), math.radians(min(start[1], 89.9999)), math.radians(degrees)
        sine = math.sin(latitude) * math.cos(arc) + math.cos(latitude) * math.sin(arc) * math.cos(bearing)
        east = math.sin(bearing) * math.sin(arc) * math.cos(latitude)
        longitude += math.atan2(east, math.cos(arc) - math.sin(latitude) * sine)
        return [(math.degrees(longitude) + 180) % 360 - 180, math.degrees(math.asin(sine))]

    def pair(self):
        return self.moved(self.spot, self.uniform(0, self.reach), self.uniform(0, math.tau))

    def rings(self):
        center, radius, count = self.pair(), self.uniform(0.1, 1) * self.reach, self.randint(5, 9)
        bearings = [math.tau * corner / count for corner in range(count)][:: self.choice([1, -1])]
        shares = [(0.6, 1), (0.1, 0.3)][: self.randint(1, 2)]
        rings = [[self.moved(center, radius * self.uniform(*share), to) for to in bearings] for share in shares]
        return [ring + ring[:1] for ring in rings]

    def line(self):
        return [self.pair() for _ in range(self.randint(2, 4))]

    def geometry(self, *kinds):
        makers = {"Point": self.pair, "LineString": self.line, "Polygon": self.rings}
        kind = self.choice(kinds or [*makers, *(f"Multi{kind}" for kind in makers), "GeometryCollection"])
        if kind == "GeometryCollection":
            return {"type": kind, "geometries": [self.geometry(*makers) for _ in range(2)]}
        make = makers[kind.removeprefix("Multi")]
        return {"type": kind, "coordinates": make() if kind in makers else [make(), make()]}

    def document(self, number, kind):
        place = self.pair() if self.random() < 0.4 else self.geometry()
        if kind == "2d":
            place = self.choice([self.pair(), self.pair(), dict(zip("xy", self.pair(), strict=True)), self.line()])
        return {"_id": number, "k": number % 3} | ({"at": place} if self.random() < 0.9 else {})

    def index(self, kind):
        keys = [{"at": kind}, {"at": kind, "k": 1}] + ([{"k": -1, "at": kind}] if kind == "2dsphere" else [])
        return {"name": "places", "key": self.choice(keys)}

    def beside(self):
        return self.choice([{}, {}, {"k": 1}, {"k": {"$in": [0, 2]}}, {"k": {"$gt": 0}}])

    def region(self):
        radius = self.uniform(0, self.reach)
        shell = {"type": "Polygon", "coordinates": self.rings()[:1]}
        oriented = {"type": "name", "properties": {"name": "urn:x-mongodb:crs:strictwinding:EPSG:4326"}}
        return self.choice(
            [
                {"$geoIntersects": {"$geometry": self.geometry()}},
                {"$geoIntersects": {"$geometry": self.geometry()}},
                {"$geoWithin": {"$geometry": self.geometry("Polygon", "MultiPolygon")}},
                {"$geoWithin": {"$geometry": shell | {"crs": oriented}}},
                {"$geoWithin": {"$centerSphere": [self.pair(), math.radians(radius)]}},
                {"$geoWithin": {"$center": [self.pair(), radius]}},
                {"$geoWithin": {"$box": [self.pair(), self.pair()]}},
                {"$geoWithin": {"$polygon": self.rings()[0][:-1]}},
            ]
        )

    def near(self, kind):
        """The options of `$geoNear`."""
        point, unit = self.choice([(self.pair(), math.radians(1)), (self.geometry("Point"), 111_000)])
        options = {"near": point, "spherical": True}
        if kind == "2d":
            # MongoDB's `2d` does not look over the date line or a pole.
            wraps = abs(self.spot[1]) + self.reach > 80 or abs(self.spot[0]) + 2 * self.reach > 170
            options, unit = self.choice([({}, 1)] + ([] if wraps else [({"spherical": True}, math.radians(1))]))
            options["near"] = self.pair()
        least, most = sorted(self.uniform(0, self.reach * unit) for _ in range(2))
        limits = {"minDistance": least / 2, "maxDistance": most}
        return options | {name: limit for name, limit in limits.items() if self.random() < 0.4}
