// The checks in S2's headers would end the process, where a client's geometry has to get an error.
#define NDEBUG

#include "CS2.h"

#include <s2/mutable_s2shape_index.h>
#include <s2/s2boolean_operation.h>
#include <s2/s2cap.h>
#include <s2/s2cell.h>
#include <s2/s2latlng_rect.h>
#include <s2/s2polygon.h>
#include <s2/s2polyline.h>
#include <s2/s2region_coverer.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

struct cairn_shape {
    S2Cap cap = S2Cap::Empty();
    std::vector<S2Point> points;
    /// Of `points`. Two points in one leaf cell, a centimetre wide, count as the same.
    std::set<S2CellId> leaves;
    std::vector<std::unique_ptr<S2Polyline>> lines;
    /// Of `lines`, whose own test of intersection is quadratic.
    MutableS2ShapeIndex line_index;
    std::vector<std::unique_ptr<S2Polygon>> polygons;
    std::string mistake;
};

namespace {

S2LatLng angles(cairn_position position) { return S2LatLng::FromDegrees(position.latitude, position.longitude); }

S2Point on_sphere(cairn_position position) { return angles(position).Normalized().ToPoint(); }

std::vector<S2Point> on_sphere(const cairn_position *positions, size_t count) {
    std::vector<S2Point> points(count);
    std::transform(positions, positions + count, points.begin(), [](cairn_position each) { return on_sphere(each); });
    return points;
}

template <class Parts, class Test> bool any(const Parts &parts, Test test) {
    return std::any_of(parts.begin(), parts.end(), test);
}

template <class Parts, class Test> bool all(const Parts &parts, Test test) {
    return std::all_of(parts.begin(), parts.end(), test);
}

const char *refuse(cairn_shape *shape, std::string mistake) {
    shape->mistake = std::move(mistake);
    return shape->mistake.c_str();
}

S1Angle distance(const S2Polyline &line, const S2Point &point) {
    int next;
    return S1Angle(point, line.Project(point, &next));
}

S1Angle distance(const S2Polygon &polygon, const S2Point &point) {
    return polygon.Contains(point) ? S1Angle::Zero() : S1Angle(point, polygon.ProjectToBoundary(point));
}

bool contains(const cairn_shape &shape, const S2Point &point) {
    // S2 gives each edge to one of the polygons that share it; the leaf cell gives it to both.
    return shape.cap.Contains(point) || any(shape.polygons, [&](auto &polygon) {
               return polygon->Contains(point) || polygon->MayIntersect(S2Cell(point));
           });
}

template <class Part> bool contains(const cairn_shape &shape, const Part &part) {
    if (shape.cap.is_empty()) return any(shape.polygons, [&](auto &polygon) { return polygon->Contains(part); });
    // What lies outside of a cap is a cap too, around the opposite point.
    S2Cap outside = shape.cap.Complement();
    return distance(part, outside.center()) >= outside.GetRadius();
}

bool intersects(const cairn_shape &shape, const S2Point &point) {
    if (shape.leaves.count(S2CellId(point)) || contains(shape, point)) return true;
    return any(shape.lines, [&](auto &line) { return line->MayIntersect(S2Cell(point)); });
}

bool lines_intersect_polygons(const cairn_shape &lines, const cairn_shape &polygons) {
    return any(polygons.polygons, [&](auto &polygon) {
        return any(lines.lines, [&](auto &line) { return polygon->Intersects(*line); });
    });
}

}  // namespace

cairn_shape *cairn_shape_new(void) { return new cairn_shape; }

void cairn_shape_free(cairn_shape *shape) { delete shape; }

void cairn_shape_set_cap(cairn_shape *shape, cairn_position center, double radius) {
    shape->cap = S2Cap(on_sphere(center), S1Angle::Radians(std::min(radius, M_PI)));
}

void cairn_shape_add_point(cairn_shape *shape, cairn_position point) {
    shape->points.push_back(on_sphere(point));
    shape->leaves.insert(S2CellId(shape->points.back()));
}

const char *cairn_shape_add_line(cairn_shape *shape, const cairn_position *vertices, size_t count) {
    auto line = std::make_unique<S2Polyline>(on_sphere(vertices, count), S2Debug::DISABLE);
    S2Error error;
    if (line->FindValidationError(&error)) return refuse(shape, "LineString is not valid: " + error.text());
    shape->line_index.Add(std::make_unique<S2Polyline::Shape>(line.get()));
    shape->lines.push_back(std::move(line));
    return nullptr;
}

const char *cairn_shape_add_polygon(
    cairn_shape *shape, const cairn_position *vertices, const size_t *ring_sizes, size_t ring_count, bool is_oriented) {
    std::vector<std::unique_ptr<S2Loop>> rings;
    S2Error error;
    for (size_t ring = 0; ring < ring_count; vertices += ring_sizes[ring++]) {
        auto loop = std::make_unique<S2Loop>(on_sphere(vertices, ring_sizes[ring]), S2Debug::DISABLE);
        if (loop->FindValidationError(&error)) return refuse(shape, "Loop is not valid: " + error.text());
        if (!is_oriented) loop->Normalize();
        if (ring > 0 && !rings[0]->Contains(*loop)) {
            return refuse(shape, "Secondary loops not contained by first exterior loop - they must be holes");
        }
        rings.push_back(std::move(loop));
    }
    auto polygon = std::make_unique<S2Polygon>(std::move(rings), S2Debug::DISABLE);
    if (polygon->FindValidationError(&error)) return refuse(shape, "Polygon is not valid: " + error.text());
    for (int ring = 1; ring < polygon->num_loops(); ring++) {
        if (polygon->loop(ring)->depth() != 1) return refuse(shape, "Polygon interior loops cannot be nested");
    }
    shape->polygons.push_back(std::move(polygon));
    return nullptr;
}

bool cairn_shape_contains_point(const cairn_shape *shape, cairn_position point) {
    return contains(*shape, on_sphere(point));
}

bool cairn_shape_contains(const cairn_shape *shape, const cairn_shape *other) {
    return all(other->points, [&](const S2Point &point) { return contains(*shape, point); })
        && all(other->lines, [&](auto &line) { return contains(*shape, *line); })
        && all(other->polygons, [&](auto &polygon) { return contains(*shape, *polygon); });
}

bool cairn_shape_intersects_point(const cairn_shape *shape, cairn_position point) {
    return intersects(*shape, on_sphere(point));
}

bool cairn_shape_intersects(const cairn_shape *shape, const cairn_shape *other) {
    return any(other->points, [&](auto &point) { return intersects(*shape, point); })
        || any(shape->points, [&](auto &point) { return intersects(*other, point); })
        || (!shape->lines.empty() && !other->lines.empty()
            && S2BooleanOperation::Intersects(shape->line_index, other->line_index))
        || lines_intersect_polygons(*shape, *other) || lines_intersect_polygons(*other, *shape)
        || any(shape->polygons, [&](auto &own) {
               return any(other->polygons, [&](auto &polygon) { return own->Intersects(*polygon); });
           });
}

double cairn_shape_distance(const cairn_shape *shape, cairn_position position) {
    S2Point from = on_sphere(position);
    S1Angle least = S1Angle::Infinity();
    for (auto &point : shape->points) least = std::min(least, S1Angle(from, point));
    for (auto &line : shape->lines) least = std::min(least, distance(*line, from));
    for (auto &polygon : shape->polygons) least = std::min(least, distance(*polygon, from));
    return least.radians();
}

cairn_box cairn_shape_bound(const cairn_shape *shape) {
    S2LatLngRect bound = shape->cap.GetRectBound();
    for (auto &point : shape->points) bound.AddPoint(point);
    for (auto &line : shape->lines) bound = bound.Union(line->GetRectBound());
    for (auto &polygon : shape->polygons) bound = bound.Union(polygon->GetRectBound());
    // For the leaf cells that count as on an edge, and for 180 and -180, which are the same meridian.
    bound = bound.ExpandedByDistance(S1Angle::Degrees(1e-6));
    return {{bound.lng_lo().degrees(), bound.lat_lo().degrees()}, {bound.lng_hi().degrees(), bound.lat_hi().degrees()}};
}

size_t cairn_shape_cover(const cairn_shape *shape, int level_max, uint64_t *cells, size_t capacity) {
    S2RegionCoverer::Options options;
    options.set_max_level(level_max);
    options.set_max_cells(static_cast<int>(capacity));
    S2RegionCoverer coverer(options);
    std::vector<S2CellId> all(shape->leaves.begin(), shape->leaves.end());
    auto add = [&](const S2Region &region) {
        for (S2CellId cell : coverer.GetCovering(region)) all.push_back(cell);
    };
    if (!shape->cap.is_empty()) add(shape->cap);
    for (auto &line : shape->lines) add(*line);
    for (auto &polygon : shape->polygons) add(*polygon);
    // Joins cells until they are few enough, which six faces always are.
    coverer.CanonicalizeCovering(&all);
    size_t count = std::min(all.size(), capacity);
    std::transform(all.begin(), all.begin() + count, cells, [](S2CellId cell) { return cell.id(); });
    return count;
}

uint64_t cairn_leaf_cell(cairn_position point) { return S2CellId(on_sphere(point)).id(); }

double cairn_point_distance(cairn_position first, cairn_position second) {
    return S1Angle(on_sphere(first), on_sphere(second)).radians();
}

double cairn_box_distance(cairn_box box, cairn_position point) {
    return S2LatLngRect(angles(box.low), angles(box.high)).GetDistance(angles(point).Normalized()).radians();
}

double cairn_cell_distance(uint64_t cell, cairn_position point) {
    return S2Cell(S2CellId(cell)).GetDistance(on_sphere(point)).ToAngle().radians();
}

double cairn_cell_farthest_distance(uint64_t cell, cairn_position point) {
    return S2Cell(S2CellId(cell)).GetMaxDistance(on_sphere(point)).ToAngle().radians();
}
